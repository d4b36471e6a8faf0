#!/usr/bin/env python3
"""The minimal build of the C library: its size, its functions, and programs that link it against a real broker.

Usage: minimal_library.py BUILD_DIR [TEST...]. BUILD_DIR is the ordinary build. The folder `minimal` must be beside it."""

import random
import re
import signal
import subprocess

from broker import BUILD, WAIT_S, Broker, Process, contains, equal, main
from build_needs import SOURCE, check_headers, configure, output_of

MINIMAL = BUILD.with_name("minimal")
ARCHIVE = "clientlib/libhillock.a"
WORKER_BYTES_MAX = 400_000

# Connects to the URL, with the token and the CA file if they are given.
CONNECT = """#include <hillock.h>
#include <stdio.h>

int main(int argc, char **argv)
{
	const struct hlk_options options = { .url = argv[1], .token = argc > 2 ? argv[2] : NULL, .tls_ca = argc > 3 ? argv[3] : NULL };
	struct hlk_error error;
	struct hlk *client;
	if (hlk_open(&options, &client, &error) != HLK_OK)
		return printf("%s: %s", hlk_error_name(error.code), error.text) < 0;
	if (hlk_ready_wait(client, 10000) != HLK_OK)
		return printf("%s", hlk_last_error(client)->text) < 0;
	return printf("%s as %s", hlk_version(), hlk_principal(client)) < 0;
}
"""


def link_example(scratch, name, *options, build=MINIMAL):
    output_of("cc", "-Os", "-s", SOURCE / f"clientlib/examples/{name}.c", build / ARCHIVE, "-pthread", *options, "-o", scratch / name)
    return scratch / name


def link_command(scratch, source):
    (scratch / "program.c").write_text(source)
    return ["cc", "-I", SOURCE / "clientlib", scratch / "program.c", MINIMAL / ARCHIVE, "-pthread", "-o", scratch / "program"]


def functions_of(build):
    return set(re.findall(r"(?m) [A-Z] (\S+)$", output_of("nm", "--defined-only", "--extern-only", build / ARCHIVE)))


def it_needs_only_flatbuffers_and_libc(scratch):
    cache = configure(scratch / "build", [], "-DHILLOCK_MINIMAL=ON")
    equal(re.findall(r"(?m)^(?:PKG_CONFIG|JANSSON|PCRE2|CONFUSE|URING)\w*", cache), [], "what CMake has looked for")
    check_headers(MINIMAL, "curl|expat|jose|openssl|wolfssl|ipsec|jansson|pcre2|confuse|uring|xxh")

    # Without --gc-sections this links all of the library.
    equal(re.findall(r"(\S+) =>", output_of("ldd", link_example(scratch, "worker"))), ["libc.so.6"], "the worker's libraries")

    refused = subprocess.run(["cmake", "-DHILLOCK_TLS=ON", scratch / "build"], capture_output=True, text=True, check=False)
    equal(refused.returncode, 1, "the exit code with TLS")
    contains(refused.stderr, "HILLOCK_TLS cannot be combined with HILLOCK_MINIMAL")


def a_worker_is_small(scratch):
    size = link_example(scratch, "worker", "-Wl,--gc-sections").stat().st_size
    equal(size <= WORKER_BYTES_MAX, True, f"a worker of {size} bytes is small")


def it_has_the_functions_of_producers_and_workers(_scratch):
    minimal, ordinary = functions_of(MINIMAL), functions_of(BUILD)
    equal(minimal - ordinary, set(), "names that only the minimal library defines")

    for header in "hillock.h", "hillock_blob.h", "hillock_steps.h":
        code = re.sub(r"(?s)/\*.*?\*/", "", (SOURCE / "clientlib" / header).read_text())
        declared = {name + suffix for name in re.findall(r"hlk_\w+", code) for suffix in ("", "_sized")} & ordinary
        equal(len(declared) > 10, True, f"{header} declares functions")
        equal(declared - minimal, set(), f"missing functions of {header}")
    equal({name for name in minimal if re.match("hlk_(queue|dlq|schedule|bridge|rule)_", name)}, set(), "administration and bridges")


def the_linker_says_why_a_function_is_missing(scratch):
    for call in "hlk_queue_remove(0, 0)", "hlk_bridge_open(0, 0, 0)":
        command = link_command(scratch, f"#include <hillock.h>\nint main(void) {{ return hlk_connect(0, 0, 0, 0) || {call}; }}\n")
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        equal(done.returncode, 1, f"the exit code for {call}")
        contains(done.stderr, "this libhillock is the minimal build")


def missing_parts_are_refused_and_a_token_works(scratch):
    output_of(*link_command(scratch, CONNECT))
    broker = Broker(scratch / "data")
    token = broker.ask("principal", "add", "device", "--admin", "--with-token")["secret"]

    def connect(*arguments):
        return output_of(scratch / "program", *arguments, timeout=WAIT_S)

    contains(connect(broker.url, token), "+minimal as device")
    equal(connect("mock://"), 'UNSUPPORTED: cannot use URL "mock://": this library was built without the mock', "mock://")
    contains(connect(f"tls://127.0.0.1:{broker.port}"), "this library was built without TLS")
    contains(connect(broker.url, token, scratch / "ca.pem"), "would send the token in clear text; this library was built without TLS")


def a_worker_serves_tasks_across_a_restart(scratch):
    broker = Broker(scratch / "data")
    submit = link_example(scratch, "submit", "-Wl,--gc-sections")
    worker = Process([link_example(scratch, "worker", "-Wl,--gc-sections"), broker.url, "shout"])

    def check(payload):
        task = output_of(submit, broker.url, "shout", payload, timeout=WAIT_S).strip()
        equal(broker.run("task", "wait", task, "-o", "raw").strip(), payload.upper(), "the result")

    check("before")
    broker.kill_group()
    broker = Broker(scratch / "data", port=broker.port)
    check("after")
    equal(worker.end(signal.SIGTERM), 0, worker.text)


def blobs_go_both_ways(scratch):
    broker = Broker(scratch / "data")
    program = link_example(scratch, "file_worker", "-Wl,--gc-sections")
    payload = random.Random(1).randbytes(1 << 20).hex().encode()
    (scratch / "in").write_bytes(payload)

    Process([program, broker.url, "shout"], cwd=scratch)
    output_of(program, broker.url, "shout", "submit", scratch / "in", scratch / "out", timeout=WAIT_S)
    equal((scratch / "out").read_bytes() == payload.upper(), True, "the result is the payload in capitals")


def an_installation_serves_pkg_config_and_cmake(scratch):
    prefix, consumer = scratch / "prefix", SOURCE / "tests/install/consumer.c"
    output_of("cmake", "--install", MINIMAL, "--prefix", prefix)
    equal([path.name for path in prefix.rglob("libhillock*")], ["libhillock.a"], "the installed libraries")

    flags = output_of("pkg-config", "--static", "--cflags", "--libs", next(prefix.rglob("hillock.pc"))).split()
    output_of("cc", consumer, *flags, "-o", scratch / "consumer")
    contains(output_of(scratch / "consumer"), "+minimal")

    (scratch / "CMakeLists.txt").write_text(
        "cmake_minimum_required(VERSION 3.25)\nproject(device LANGUAGES C)\nfind_package(Hillock REQUIRED)\n"
        f"add_executable(consumer {consumer})\ntarget_link_libraries(consumer PRIVATE Hillock::hillock_static)\n")
    output_of("cmake", "-G", "Ninja", "-S", scratch, "-B", scratch / "build", f"-DCMAKE_PREFIX_PATH={prefix}")
    output_of("cmake", "--build", scratch / "build")
    contains(output_of(scratch / "build/consumer"), "+minimal")


if __name__ == "__main__":
    main([it_needs_only_flatbuffers_and_libc, a_worker_is_small, it_has_the_functions_of_producers_and_workers,
          the_linker_says_why_a_function_is_missing, missing_parts_are_refused_and_a_token_works, a_worker_serves_tasks_across_a_restart,
          blobs_go_both_ways, an_installation_serves_pkg_config_and_cmake])
