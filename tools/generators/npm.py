"""The package.json at the top of the repository. npm reads it to install the TypeScript library from a git URL.

Older versions of npm, such as Debian's, cannot install from a sub-folder of a repository."""

import json

from .tables import read

FOLDER = "clientlib/node"


def files() -> dict[str, str]:
    library = json.loads(read(f"{FOLDER}/package.json").replace('"./build/', f'"./{FOLDER}/build/'))
    package = {"//": f"Written by tools/generate.py from {FOLDER}/package.json, so that npm can install from a git URL.", "private": True}
    package |= {key: value for key, value in library.items() if key != "keywords"}
    package["files"] = [f"{FOLDER}/{path}" for path in library["files"]]

    # In its own clone, npm installs the development dependencies and runs `prepare`. Then it packs the files.
    package["scripts"] = {"prepare": f"cd {FOLDER} && npm run build"}
    not_for_the_build = "pg", "@types/pg"
    package["devDependencies"] = {name: version for name, version in library["devDependencies"].items()
                                  if "eslint" not in name and name not in not_for_the_build}
    return {"package.json": json.dumps(package, indent=2) + "\n"}
