"""Blobs in S3 with the credentials of a cloud identity. S3, STS and the container endpoint are mocks on loopback.

Usage: run.py long_s3_identity BUILD_DIR [TEST...]"""

import hashlib
import os
import re
import signal

import s3_server
from broker import Broker, contains, equal, main, wait_until
from s3_identity import Cloud
from wire import Connection


def start(scratch, cloud, variables, **settings):
    return Broker(scratch / "data", before=["env", *(f"{name}={value}" for name, value in variables.items())], blob_backend="s3",
                  blob_s3_bucket='"bucket"', blob_s3_region=f'"{s3_server.REGION}"', blob_s3_endpoint=f'"{cloud.endpoint}"', **settings)


def put(broker, status=0):
    path = broker.data.with_name("blob")
    path.write_bytes(os.urandom(1000))
    return broker.run("blob", "put", path, status=status)


def identity_row(broker):
    return "".join(re.findall(r".*S3 identity.*", broker.run("doctor", status=None).stdout))


def stop_without_leaks(broker):
    equal(broker.end(signal.SIGTERM), 0, "the exit code")
    equal("hush" in broker.text, False, f"a secret is in the log: {broker.text}")


def credentials_are_renewed_with_the_current_token(scratch):
    for kind in "web", "container":
        cloud = Cloud(scratch / kind, lifetime_s=4)
        broker = start(scratch / kind, cloud, getattr(cloud, kind))
        put(broker)
        contains((scratch / kind / "data/blob_location").read_text(), f"{cloud.endpoint}/bucket/")
        cloud.rotate("hush.second")
        wait_until(lambda: "hush.second" in cloud.granted, "a renewal while the broker is idle")
        put(broker)
        equal(len(cloud.store.objects), 2, "objects")
        contains(identity_row(broker), "renewed automatically")
        stop_without_leaks(broker)


def an_outage_of_the_source_matters_once_the_credentials_expire(scratch):
    cloud = Cloud(scratch, lifetime_s=8)
    broker = start(scratch, cloud, cloud.web)
    put(broker)
    cloud.instead = 400, "<ErrorResponse><Error><Code>InvalidIdentityToken</Code><Message>hush</Message></Error></ErrorResponse>"
    wait_until(lambda: "they expire in" in identity_row(broker), "a warning", pause_s=0.1)
    put(broker)
    broker.wait_for("s3_failing.*credentials.*no credentials from STS: HTTP 400 InvalidIdentityToken")
    wait_until(lambda: "no valid credentials" in identity_row(broker), "the expiry", pause_s=0.1)
    failed = put(broker, status=None)
    contains(failed.stderr, "no credentials from STS")
    equal((failed.returncode != 0, len(cloud.store.objects)), (True, 2), "the upload has failed, and the number of objects")
    cloud.instead = None
    broker.wait_for("s3_recovered.*credentials")
    put(broker)
    stop_without_leaks(broker)


def a_source_that_hangs_delays_only_blobs(scratch):
    cloud = Cloud(scratch)
    cloud.answers.clear()
    broker = start(scratch, cloud, cloud.container)
    broker.run("submit", "t.Small", "--payload", "x")
    broker.wait_for("no credentials from the container endpoint: .*timed out")
    equal(cloud.store.requests, {}, "requests to S3 without credentials")
    cloud.answers.set()
    broker.wait_for("s3_recovered.*credentials")
    put(broker)
    stop_without_leaks(broker)


def revoked_credentials_are_replaced_but_not_at_every_refusal(scratch):
    cloud = Cloud(scratch)
    variables = {**cloud.container, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": "", "AWS_CONTAINER_AUTHORIZATION_TOKEN": cloud.token}
    broker = start(scratch, cloud, variables)
    put(broker)
    cloud.store.keys["id"] = "another"
    put(broker)
    cloud.store.fault = {"mode": "403"}
    contains(put(broker, status=None).stderr, "403")
    equal(len(cloud.granted), 2, "grants")


def bad_responses_and_tokens_are_logged_with_their_cause(scratch):
    for number, (instead, token, cause) in enumerate((((200, "hush" * 100_000), "hush", "longer than 64 KiB"),
                                                      ((307, ""), "hush", "HTTP 307, and redirects are not followed"),
                                                      ((200, '{"Token": "hush'), "hush", "not a JSON object"),
                                                      (None, "hush\nX: y", "not one line"), (None, "", "the token is empty"),
                                                      (None, "hush" * 100_000, "cannot read the token file"))):
        cloud = Cloud(scratch / str(number))
        cloud.instead = instead
        cloud.rotate(token)
        broker = start(scratch / str(number), cloud, cloud.container)
        broker.wait_for(f"s3_failing.*{cause}")
        stop_without_leaks(broker)
        equal(set(cloud.paths), {"/hush"} if instead else set(), "the paths that were requested")


def a_session_token_can_have_16_kib(scratch):
    longest = "hush" + "+" * 16380  # a presigned URL has it in three times that size
    for kind in "web", "container", "file", "variable":
        cloud = Cloud(folder := scratch / kind)
        keys = cloud.store.keys
        keys["token"] = cloud.session_token = longest
        fixed = {"AWS_ACCESS_KEY_ID": keys["id"], "AWS_SECRET_ACCESS_KEY": keys["secret"], "AWS_SESSION_TOKEN": longest}
        (folder / "keys").write_text("".join(f"{name.lower()} = {value}\n" for name, value in fixed.items()))
        settings = {"blob_s3_credentials": f'"{folder}/keys"'} if kind == "file" else {}

        broker = start(folder, cloud, fixed if kind == "variable" else getattr(cloud, kind, {}), **settings)
        put(broker)
        contains((folder / "data/blob_location").read_text(), f"{cloud.endpoint}/bucket/")
        with Connection(broker.port) as client:
            client.send("BLOB_GET", read=1, digest=hashlib.sha256((folder / "blob").read_bytes()).digest(), direct=True)
            contains(client.expect("BLOB_DATA")["text"], "because it contains the S3 session token")
        stop_without_leaks(broker)

    cloud = Cloud(scratch / "longer")
    cloud.session_token = longest + "+"
    start(scratch / "longer", cloud, cloud.container).wait_for("the session token has 16385 bytes, and the limit is 16384")


def fixed_keys_come_first(scratch):
    cloud = Cloud(scratch)
    keys = cloud.store.keys
    (scratch / "keys").write_text(f"aws_access_key_id = {keys['id']}\naws_secret_access_key = {keys['secret']}\n")
    for variables, settings in (({"AWS_ACCESS_KEY_ID": keys["id"], "AWS_SECRET_ACCESS_KEY": keys["secret"]}, {}),
                                ({}, {"blob_s3_credentials": f'"{scratch}/keys"'})):
        broker = start(scratch, cloud, cloud.web | cloud.container | variables, **settings)
        put(broker)
        equal((cloud.paths, identity_row(broker)), ([], ""), "requests for credentials, and the row of doctor")
        stop_without_leaks(broker)


main([credentials_are_renewed_with_the_current_token, an_outage_of_the_source_matters_once_the_credentials_expire,
      a_source_that_hangs_delays_only_blobs, revoked_credentials_are_replaced_but_not_at_every_refusal,
      bad_responses_and_tokens_are_logged_with_their_cause, a_session_token_can_have_16_kib, fixed_keys_come_first])
