#!/usr/bin/env bash
# grown.sh [DIR]: would programs of earlier releases go on if every public struct got one more field? Builds this tree with such fields in DIR
# (default: a new one, which is removed), and runs all programs with it. It builds a whole Hillock, so it is in the full suite.
set -euo pipefail
cd "$(dirname "$0")/../.."
T=${1:-$(mktemp -d /tmp/hillock_grown.XXXXXX)}
[ $# -gt 0 ] || trap 'rm -rf "$T"' EXIT
mkdir -p "$T/tree"
git ls-files -z --cached --others --exclude-standard | tar --null --ignore-failed-read -T - -c | tar -x -C "$T/tree"
python3 - "$T/tree" <<-'END'
	import pathlib, re, runpy, sys
	folder = pathlib.Path(sys.argv[1]) / "clientlib"
	made = runpy.run_path(str(folder / "make_sized.py"))
	grown = 0
	for name in made["HEADERS"]:
	    text = (folder / name).read_text()
	    for struct in made["structs"](made["plain"](text)).keys() - made["FROZEN"]:
	        text, count = re.subn(rf"(?ms)^(struct hlk_{struct} \{{.*?)\}};", r"\1 uint64_t trial[5]; };", text, count=1)
	        grown += count
	    (folder / name).write_text(text)
	print(f"{grown} structs have a field more")
END
launcher=()
command -v ccache >/dev/null && launcher=(-DCMAKE_C_COMPILER_LAUNCHER=ccache -DCMAKE_CXX_COMPILER_LAUNCHER=ccache)
export CCACHE_BASEDIR=$T # so that the next run finds these objects, although it has another folder
# Initializers that name no fields lack one now.
cmake -S "$T/tree" -B "$T/build" -G Ninja -DCMAKE_BUILD_TYPE=None -DCMAKE_C_FLAGS='-O1 -w' -DCMAKE_CXX_FLAGS='-O1 -w' \
	-DHILLOCK_TLS=OFF -DHILLOCK_CLIENT_TLS=OFF "${launcher[@]}" >"$T/log"
cmake --build "$T/build" --target hillock_shared hillock_static hillock hillockd >>"$T/log" || { tail -20 "$T/log" >&2; exit 1; }
"$T/tree/tests/compat/programs.sh" "$T/build"
# The copy has no history, so git takes the releases from this clone.
GIT_DIR=$(git rev-parse --absolute-git-dir) "$T/tree/tests/compat/programs.sh" "$T/build" old
