#!/usr/bin/env python3
"""A hillockd without TLS, S3 and single sign-on needs none of their packages, and names the cause when it refuses one of them.

Usage: reduced_broker.py BUILD_DIR [TEST...]. The ordinary build must be in the folder `release` beside it."""

import contextlib
import random
import re
import signal
from unittest import mock

import broker
import s3_server
from broker import BUILD, HILLOCK, HILLOCKD, Broker, contains, equal, main, offline, refused_start, wait_until
from build_needs import check_headers, configure, output_of

ORDINARY = BUILD.with_name("release")
PROVIDER = "corp issuer=http://127.0.0.1:1 audience=hillock"  # never answers; only its name matters here


def ordinary_broker(data, **settings):
    with mock.patch.object(broker, "HILLOCKD", ORDINARY / "hillockd"):
        return Broker(data, **settings)


def submit_blob(server, scratch):
    (scratch / "payload").write_bytes(random.Random(1).randbytes(1_100_000))
    return server.ask("submit", "size", "--file", scratch / "payload")["id"]


def check_blob_is_worked_on(server, task):
    equal(server.worker("size", "wc -c", "--count", "1").end(), 0, "the worker's exit code")
    equal(server.run("task", "wait", task, "-o", "raw").strip(), "1100000", "the result")


def check_start_is_refused(data, remedy, **settings):
    status, said = refused_start(data, **settings)
    equal(status, 1, said)
    contains(said, "this hillockd was built without S3")
    contains(said.replace("\\", ""), remedy)  # the log escapes quotes


@contextlib.contextmanager
def bucket(scratch):
    """The settings for an S3 service in this process."""
    (scratch / "s3").mkdir()
    service = s3_server.serve(scratch / "s3")
    keys = service.store.keys
    (scratch / "keys").write_text(f"aws_access_key_id = {keys['id']}\naws_secret_access_key = {keys['secret']}\n")

    with mock.patch.dict("os.environ", no_proxy="*"):
        yield {"blob_backend": "s3", "blob_s3_bucket": "bucket", "blob_s3_region": s3_server.REGION,
               "blob_s3_endpoint": f'"http://127.0.0.1:{service.server_address[1]}"', "blob_s3_credentials": f'"{scratch}/keys"'}


def it_needs_none_of_the_omitted_packages(scratch):
    cache = configure(scratch / "build", ["liburing"], "-DHILLOCK_TLS=OFF", "-DHILLOCK_S3=OFF", "-DHILLOCK_OIDC=OFF")
    equal(re.findall(r"(?m)^(?:CURL|EXPAT|JOSE|WOLFSSL)_\w+", cache), [], "what CMake has looked for")
    check_headers(BUILD, "curl|expat|jose|openssl|wolfssl|ipsec")

    loaded = set(re.findall(r"lib([\w-]+)\.so\S* =>", output_of("ldd", HILLOCKD)))
    equal(loaded - {"uring"}, {"c", "m", "confuse", "jansson", "pcre2-8"}, "the libraries of hillockd")


def the_version_says_what_is_left_out(_scratch):
    contains(offline("--version").stdout, " (built without TLS, S3, single sign-on)\n")
    contains(output_of(HILLOCK, "--version"), ", without TLS, without single sign-on)\n")
    for program in "hillockd", "hillock":
        equal("without" in output_of(ORDINARY / program, "--version"), False, f"the ordinary {program} lacks something")


def settings_that_need_a_missing_part_are_refused(scratch):
    for options, part in (
        (["--blob-backend", "s3"], "S3"),
        (["--oidc", PROVIDER], "single sign-on"),
        (["--listen", "https://127.0.0.1:0"], "TLS"),
        (["--node", "a", "--cluster", "a=tls://127.0.0.1:1"], "TLS"),
    ):
        for mode in [], ["--check-config"]:
            done = offline("--data", scratch / "data", *options, *mode)
            equal(done.returncode, 1, f"{options}: {done.stderr}")
            contains(done.stderr, f"this hillockd was built without {part}")

    for command in "upload", "download":
        done = offline(command, "s3://bucket/key")
        equal(done.returncode, 1, f"{command}: {done.stderr}")
        contains(done.stderr, "this hillockd was built without S3")


def local_blobs_work(scratch):
    server = Broker(scratch / "data")
    check_blob_is_worked_on(server, submit_blob(server, scratch))


def a_store_with_blobs_in_s3_is_refused_and_stays_whole(scratch):
    data = scratch / "data"
    with bucket(scratch) as settings:
        server = ordinary_broker(data, **settings)
        task = submit_blob(server, scratch)
        wait_until((data / "blob_location").exists, "the record of the bucket")
        equal(server.end(signal.SIGTERM), 0, "the exit code")

        output_of(HILLOCK, "backup", data, scratch / "backup")
        output_of(HILLOCK, "restore", scratch / "backup", scratch / "restored")
        for directory in data, scratch / "restored":
            for backend in "local", "none":
                check_start_is_refused(directory, 'create the directory "blobs"', blob_backend=backend)

        check_blob_is_worked_on(server := ordinary_broker(data, **settings), task)
        equal(server.end(signal.SIGTERM), 0, "the exit code")

    # The errors name this way out.
    (data / "blobs").mkdir()
    check_start_is_refused(data, 'delete the file "blob_location"')
    (data / "blob_location").unlink()
    equal(Broker(data).ask("task", "show", task)["state"], "done", "the task")


def a_store_with_claims_opens_for_tokens_only(scratch):
    server = ordinary_broker(scratch / "data", oidc=f'"{PROVIDER}"')
    (scratch / "token").write_text(server.ask("principal", "add", "ops", "--admin", "--with-token")["secret"])
    admin = ["--token-file", scratch / "token"]
    server.run("principal", "add", "team", "--claim", "corp:groups=team", *admin)
    equal(server.end(signal.SIGTERM), 0, "the exit code")

    server = Broker(scratch / "data")
    server.run("principal", "set", "team", "--limit", "sessions=5", *admin)
    equal(server.ask("principal", "show", "team", *admin)[0]["claims"], "corp:groups=team", "the stored claim")
    contains(server.run("principal", "add", "new", "--claim", "corp:groups=new", *admin, status=1).stderr, "built without single sign-on")

    (scratch / "jwt").write_text("eyJhbGciOiJSUzI1NiJ9.e30.c2lnbmF0dXJl")
    contains(server.run("stats", "--token-file", scratch / "jwt", status=None).stderr, "built without single sign-on")


if __name__ == "__main__":
    main([it_needs_none_of_the_omitted_packages, the_version_says_what_is_left_out, settings_that_need_a_missing_part_are_refused,
          local_blobs_work, a_store_with_blobs_in_s3_is_refused_and_stays_whole, a_store_with_claims_opens_for_tokens_only])
