"""The Go example is formatted, and passes go vet and its own tests."""

import pathlib

from broker import BUILD, equal, main
from toolchains import ROOT, go_environment, run


def the_example_passes_its_tests(_: pathlib.Path) -> None:
    example, env = ROOT / "clientlib/examples/go_shop", go_environment() | {"HILLOCKD": str(BUILD / "hillockd")}
    equal(run(["gofmt", "-d", "."], example, env), "", "the changes of gofmt")
    run(["go", "vet"], example, env)
    run(["go", "test", "-count=1"], example, env)


if __name__ == "__main__":
    main([the_example_passes_its_tests])
