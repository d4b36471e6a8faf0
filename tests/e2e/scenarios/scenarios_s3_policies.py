"""Backups and blobs in buckets with Object Lock or an encryption policy, S3's explanations in errors, and the choice of the region.

Usage: run.py scenarios_s3_policies BUILD_DIR [TEST...]. The service is tests/e2e/s3_server.py, in this process."""

import http.client
import io
import json
import os
import pathlib
import signal
import subprocess
import tarfile
import urllib.parse

import s3_server
from broker import HILLOCKD, WAIT_S, Broker, contains, equal, main
from cluster import Cluster
from s3_identity import Cloud
from s3_site import MIB, S3Site
from wire import Connection

KEY = "arn:aws:kms:test-region-1:123456789012:key/0b5c1d6e-3f0a-4c55-9d3e-7a1b2c3d4e5f"
KMS_HEADERS = {s3_server.ENCRYPTION: "aws:kms", s3_server.KMS_KEY: KEY}


def archive_of(size: int) -> bytes:
    """The least that `hillockd upload` takes for a whole backup."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.USTAR_FORMAT) as archive:
        entry = tarfile.TarInfo("manifest")
        entry.size = size
        archive.addfile(entry, io.BytesIO(os.urandom(size)))
    return out.getvalue()


def transfer(cloud: Cloud, *args: str, archive: bytes = b"", status: int = 0, **variables: str) -> subprocess.CompletedProcess[bytes]:
    keys = cloud.store.keys
    env = {"AWS_ACCESS_KEY_ID": keys["id"], "AWS_SECRET_ACCESS_KEY": keys["secret"], "AWS_SESSION_TOKEN": keys["token"],
           "AWS_REGION": s3_server.REGION, "HILLOCKD_BLOB_S3_ENDPOINT": cloud.endpoint, **variables}
    done = subprocess.run([HILLOCKD, *args], input=archive, env=env, capture_output=True, timeout=WAIT_S, check=False)
    equal(done.returncode, status, f"the exit code of {args} with {variables}, after {done.stderr.decode()}")
    return done


def site_of(scratch: pathlib.Path, cloud: Cloud) -> S3Site:
    port = int(cloud.endpoint.rpartition(":")[2])
    return S3Site(scratch, port, cloud.store.keys["id"], cloud.store.keys["secret"], s3_server.REGION)


def doctor_detail(broker: Broker) -> str:
    rows = json.loads(broker.run("doctor", "-o", "json", status=3).stdout)
    return str(next(row["detail"] for row in rows if row["check"] == "blob store"))


def backups_satisfy_object_lock_and_each_kind_of_encryption(scratch: pathlib.Path) -> None:
    cloud = Cloud(scratch)
    cloud.store.object_lock = True
    cloud.store.keys["token"] = "signed-between-the-others"

    for size, encryption, key in (1000, "", ""), (1000, "AES256", ""), (1000, "aws:kms:dsse", ""), (33 * MIB, "aws:kms", KEY):
        archive = archive_of(size)
        settings = {"HILLOCKD_BLOB_S3_ENCRYPTION": encryption, "HILLOCKD_BLOB_S3_KMS_KEY": key}
        cloud.store.required_headers = {s3_server.ENCRYPTION: encryption, s3_server.KMS_KEY: key}
        transfer(cloud, "upload", "s3://bucket/a", archive=archive, status=0, **settings)
        restored = transfer(cloud, "download", "s3://bucket/a", archive=b"", status=0, **settings).stdout
        equal(restored == archive, True, f"the same bytes come back with {encryption}")

    equal(cloud.store.requests["PUT part"], 2, "parts of the large archive")


def blobs_satisfy_them_too_also_by_url(scratch: pathlib.Path) -> None:
    cloud = Cloud(scratch)
    cloud.store.object_lock, cloud.store.required_headers = True, KMS_HEADERS
    site = site_of(scratch, cloud)
    site.restart(blob_s3_encryption="aws:kms", blob_s3_kms_key=f'"{KEY}"')

    for size in 0, 9 * MIB, 1000:
        path = site.file(size)
        digest = site.broker.ask("blob", "put", path)["digest"]
        site.broker.run("blob", "get", digest, "-f", scratch / "out")
        equal((scratch / "out").read_bytes() == path.read_bytes(), True, f"{size} bytes come back")

    with Connection(site.broker.port) as client:
        client.send("BLOB_GET", read=1, digest=bytes.fromhex(digest), direct=True)
        get_url = client.expect("BLOB_DATA")["url"]
        client.send("BLOB_PUT", upload=1, size=5, digest=bytes(range(32)), direct=True)
        put_url = client.expect("BLOB_STATE")["url"]

    def status_of(method: str, url: str, body: bytes, headers: dict[str, str]) -> int:
        parts = urllib.parse.urlsplit(url)
        link = http.client.HTTPConnection(parts.netloc, timeout=WAIT_S)
        link.request(method, f"{parts.path}?{parts.query}", body, headers)
        status = link.getresponse().status
        link.close()
        return status

    equal(status_of("GET", get_url, b"", {}), 200, "a GET without further headers")

    checksum = {"Content-MD5": "XUFAKrxLKna5cZ2REBfFkg=="}
    cloud.store.required_headers = {}
    equal(status_of("PUT", put_url, b"hello", checksum), 403, "a PUT that leaves out the encryption, which the bucket would allow")
    equal(status_of("PUT", put_url, b"hello", checksum | KMS_HEADERS), 200, "a PUT with the broker's encryption")


def the_backup_commands_show_the_explanation_of_s3(scratch: pathlib.Path) -> None:
    cloud = Cloud(scratch)
    cloud.store.keys["token"] = "hush+token"
    archive = archive_of(1000)

    def refusal(*args: str, **variables: str) -> str:
        return transfer(cloud, *args, archive=archive, status=3, **variables).stderr.decode()

    contains(refusal("download", "s3://bucket/a"), "does not exist: GET: HTTP 404 NoSuchKey")
    contains(refusal("download", "s3://other/a"), "NoSuchBucket")

    # The test server puts the whole canonical request into this message, line by line and with the session token.
    for verb in "upload", "download":
        text = refusal(verb, "s3://bucket/a", AWS_SECRET_ACCESS_KEY="mistyped")
        contains(text, "HTTP 403 SignatureDoesNotMatch: ")
        equal(("hush" in text, text.count("\n")), (False, 1), f"the token and the lines in {text}")

    cloud.store.required_headers = KMS_HEADERS
    contains(refusal("upload", "s3://bucket/a"), "HTTP 403 AccessDenied: " + s3_server.denial("a"))


def clients_the_log_and_doctor_show_it_too(scratch: pathlib.Path) -> None:
    cloud = Cloud(scratch)
    site = site_of(scratch, cloud)
    digest = site.broker.ask("blob", "put", site.file(1000), "--pin", "kept")["digest"]

    cloud.store.fault = {"mode": "403", "sub": "object", "message": "not authorized to perform: kms:Decrypt"}
    explanation = "HTTP 403 AccessDenied: not authorized to perform: kms:Decrypt"
    contains(site.broker.run("blob", "get", digest, status=None).stderr, explanation)
    site.broker.wait_for(f"s3_failing requests=reads .*{explanation}")
    contains(doctor_detail(site.broker), explanation)

    cloud.store.fault, cloud.store.required_headers = {}, KMS_HEADERS
    refusal = site.broker.run("blob", "put", site.file(1000), status=None).stderr
    logged = site.broker.wait_for("s3_failing requests=writes .*\n")[0]
    for text in refusal, logged, doctor_detail(site.broker):
        contains(text, "HTTP 403 AccessDenied: User: arn:aws:sts::")
        contains(text, "with an explicit deny in a resource-based policy")

    site.restart(blob_s3_bucket='"typo"')
    site.broker.wait_for("blobs location")
    contains(site.broker.run("blob", "put", site.file(1000), status=None).stderr, "HTTP 404 NoSuchBucket")


def the_region_is_the_setting_or_else_that_of_the_environment(scratch: pathlib.Path) -> None:
    cloud = Cloud(scratch)
    archive, right, wrong = archive_of(10), s3_server.REGION, "elsewhere-1"

    for setting, region, default, status, text in (
            (right, wrong, wrong, 0, "uploaded"), ("", right, wrong, 0, "uploaded"), ("", "", right, 0, "uploaded"),
            (right, "a b", "", 0, "uploaded"), ("us-east-1", right, right, 3, f"its region is {right}"),
            ("", "", "", 3, "the region 'us-east-1' is wrong"), ("", "", "a b", 1, "AWS_DEFAULT_REGION must consist of")):
        done = transfer(cloud, "upload", "s3://bucket/a", archive=archive, status=status, HILLOCKD_BLOB_S3_REGION=setting,
                        AWS_REGION=region, AWS_DEFAULT_REGION=default)
        contains(done.stderr.decode(), text)


def the_endpoint_of_the_environment_applies_only_to_backups(scratch: pathlib.Path) -> None:
    cloud = Cloud(scratch)
    archive, right, wrong = archive_of(10), cloud.endpoint, cloud.url
    fence = {"https_proxy": cloud.url}  # if the variables were ignored, the request to AWS would end here

    for setting, for_s3, for_all, status, text in (
            (right, wrong, wrong, 0, "uploaded"), ("", right, wrong, 0, "uploaded"), ("", "", right + "/", 0, "uploaded"),
            ("", "", right + "/path", 1, "the endpoint must be"), ("", "s3", right, 1, "the endpoint in AWS_ENDPOINT_URL_S3")):
        done = transfer(cloud, "upload", "s3://bucket/a", archive=archive, status=status, HILLOCKD_BLOB_S3_ENDPOINT=setting,
                        AWS_ENDPOINT_URL_S3=for_s3, AWS_ENDPOINT_URL=for_all, **fence)
        contains(done.stderr.decode(), text)

    check = "--check-config", "--data", str(scratch), "--blob-backend", "s3", "--blob-s3-bucket", "bucket"
    for setting in right, "":
        done = transfer(cloud, *check, HILLOCKD_BLOB_S3_ENDPOINT=setting, AWS_ENDPOINT_URL=wrong)
        contains(done.stderr.decode(), f"AWS_ENDPOINT_URL is ignored for blobs, which are kept at {setting or 'AWS'};")
    contains(transfer(cloud, *check, status=1, AWS_SESSION_TOKEN="x" * 16385).stderr.decode(), "16385 bytes, and the limit is 16384")


def an_endpoint_that_sts_ignores_gets_a_warning(scratch: pathlib.Path) -> None:
    """The invalid region ends each command before it can send a request."""
    cloud = Cloud(scratch)
    web = cloud.web | {"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": "", "AWS_ENDPOINT_URL": cloud.url, "AWS_ENDPOINT_URL_STS": "",
                       "AWS_REGION": "a b", "https_proxy": cloud.url}
    check = "--check-config", "--data", str(scratch), "--blob-backend", "s3", "--blob-s3-bucket", "bucket"

    for change, warns in (({}, True), ({"AWS_ENDPOINT_URL_S3": cloud.endpoint}, True), ({"AWS_ENDPOINT_URL_STS": cloud.url}, False),
                          ({"AWS_ENDPOINT_URL": ""}, False), ({"AWS_IGNORE_CONFIGURED_ENDPOINT_URLS": "true"}, False),
                          ({"AWS_WEB_IDENTITY_TOKEN_FILE": ""}, False), ({"AWS_ACCESS_KEY_ID": "id"}, False),
                          ({"HILLOCKD_BLOB_S3_CREDENTIALS": str(cloud.token_file)}, False)):
        for command in check, ("upload", "s3://bucket/a"), ("download", "s3://bucket/a"):
            said = transfer(cloud, *command, archive=b"", status=1, **(web | change)).stderr.decode()
            contains(said, "AWS_REGION must consist of")
            equal(said.count("AWS_ENDPOINT_URL is ignored for STS"), int(warns), f"{command[0]} with {change}: {said}")
    equal(cloud.paths, [], "requests")


def doctor_warns_while_the_nodes_encrypt_differently(scratch: pathlib.Path) -> None:
    site = site_of(scratch, Cloud(scratch))
    (folder := scratch / "cluster").mkdir()
    cluster = Cluster(folder, **{name: value for name, value in site.settings.items() if name.startswith("blob_")})
    kms = {"blob_s3_encryption": "aws:kms", "blob_s3_kms_key": f'"{KEY}"'}
    cluster.start("ab", **kms)

    def warnings() -> list[str]:
        rows = json.loads(cluster.call(["doctor", "-o", "json"]).stdout)
        return [row["detail"] for row in rows if (row["check"], row["state"]) == ("settings", "warn")]

    for settings, name in ({}, "blob_s3_encryption"), (kms | {"blob_s3_kms_key": "other"}, "blob_s3_kms_key"):
        cluster.start("c", **settings).whole()
        contains("".join(warnings()), f"{name} is ")
        cluster.end("c", signal.SIGTERM)

    cluster.start("c", **kms).whole()
    equal(warnings(), [], "the warnings once the settings are equal")


main([backups_satisfy_object_lock_and_each_kind_of_encryption, blobs_satisfy_them_too_also_by_url,
      the_backup_commands_show_the_explanation_of_s3, clients_the_log_and_doctor_show_it_too,
      the_region_is_the_setting_or_else_that_of_the_environment, the_endpoint_of_the_environment_applies_only_to_backups,
      doctor_warns_while_the_nodes_encrypt_differently,
      an_endpoint_that_sts_ignores_gets_a_warning])
