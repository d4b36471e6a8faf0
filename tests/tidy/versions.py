#!/usr/bin/env python3
"""Every file that states the current version agrees with CMakeLists.txt."""

import re

import tidy

NUMBER = r"(\d+\.\d+\.\d+)"
ARCHIVE = rf"hillock-{NUMBER}\.tgz"
PLACES = [
    ("CHANGELOG.md", rf"\A[^#]*# Changelog[^#]*## {NUMBER}"),
    ("clientlib/go/config.go", rf'const Version = "{NUMBER}"'),
    ("clientlib/node/README.md", ARCHIVE),
    ("clientlib/node/package-lock.json", rf'"name": "hillock",\s*"version": "{NUMBER}"'),
    ("clientlib/node/package.json", rf'"version": "{NUMBER}"'),
    ("clientlib/node/src/settings.ts", rf"hillock for Node {NUMBER}"),
    ("clientlib/python/hillock/client.py", rf'VERSION = "{NUMBER}"'),
    ("docs/guides/typescript.md", ARCHIVE),
    ("docs/operate/kubernetes.md", rf"/hillock:{NUMBER}"),
    ("docs/reference/compatibility.md", rf"\| {NUMBER} \|.*\n\n"),
    ("docs/start/install.md", ARCHIVE),
    ("docs/start/install.md", rf"hillock {NUMBER}"),
    ("package.json", rf'"version": "{NUMBER}"'),
    ("tools/container/Dockerfile", rf'image\.version="{NUMBER}"'),
    ("tools/helm/hillock/Chart.yaml", rf'(?m)^(?:version|appVersion): "?{NUMBER}'),
]

version = re.findall(rf"project\(hillock VERSION {NUMBER}", (tidy.ROOT / "CMakeLists.txt").read_text())[0]
findings = []
for name, pattern in PLACES:
    found = set(re.findall(pattern, (tidy.ROOT / name).read_text()))
    if found != {version}:
        findings.append(f"{name} has {' and '.join(sorted(found)) or 'no version'}, but CMakeLists.txt has {version}")
tidy.report("versions", findings, len(PLACES))
