"""The Express example installs, compiles and passes its own tests, as its README describes. It needs the npm registry."""

import pathlib
import shutil

from broker import BUILD, main
from toolchains import ROOT, node_package, run


def the_example_passes_its_tests(scratch: pathlib.Path) -> None:
    shutil.copytree(node_package(), scratch / "node", ignore=shutil.ignore_patterns("node_modules"))
    example = scratch / "examples/express_shop"
    shutil.copytree(ROOT / "clientlib/examples/express_shop", example, ignore=shutil.ignore_patterns("node_modules", "build"))
    run(["npm", "install", "--include=dev", "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund"], example)
    run(["npm", "run", "build"], example)
    run(["npm", "test"], example, {"HILLOCKD": str(BUILD / "hillockd")})


if __name__ == "__main__":
    main([the_example_passes_its_tests])
