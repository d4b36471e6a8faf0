#!/usr/bin/env python3
"""hillockd as its operator meets it: arguments, configuration, exit codes, signals, and the data directory.

Usage: daemon.py BUILD_DIR [TEST...]. Every broker listens on port 0 of loopback and is stopped before the test ends."""

import fcntl
import os
import pathlib
import pwd
import re
import shutil
import signal
import socket
import subprocess
import time

from broker import HILLOCKD as DAEMON, WAIT_S, Process, Skip, contains, equal, main, skip_part

OK, USAGE, DATA, STORAGE = 0, 1, 2, 3
SUPERVISED = dict(os.environ, NOTIFY_SOCKET="/nonexistent/notify")
SOURCE = pathlib.Path(__file__).resolve().parents[2]
UNIT = SOURCE / "tools/systemd/hillockd.service.in"
VERSION = re.findall(r"project\(hillock VERSION ([\d.]+)", (SOURCE / "CMakeLists.txt").read_text())[0]


def run(*args, env=None):
    return subprocess.run([DAEMON, *map(str, args)], capture_output=True, text=True, timeout=WAIT_S, stdin=subprocess.DEVNULL, env=env)


def write(scratch, text, name="written.conf"):
    """A settings file with this text."""
    (scratch / name).write_text(text)
    return scratch / name


def start(data, *args, env=None):
    """hillockd with its default settings. Unlike a broker.Broker, it need not become ready."""
    return Process([DAEMON, "--data", data, "--listen", "tcp://127.0.0.1:0", *args], env=env)


def ready(broker):
    """Waits until it listens, and returns its port."""
    return int(broker.wait_for(r"ready: listening on tcp://127\.0\.0\.1:(\d+)\n").group(1))


def help_and_version_say_themselves(_):
    equal(re.sub(r" \(built without .+\)", "", run("--version").stdout), f"hillockd {VERSION}\n", "version")
    help_text = run("--help")
    equal(help_text.returncode, OK, "help")
    contains(help_text.stdout, "example: hillockd --data")


def mistakes_on_the_command_line_exit_1(_):
    for args, text in (
        (["--nonsense"], "nonsense"),
        (["serve"], "unknown command 'serve'"),
        (["fsck"], "fsck takes one data directory"),
        (["--listen", "http://x"], "listen: 'http://x' is not tcp://HOST:PORT, tls://HOST:PORT or unix://PATH"),
        (["--config", "/nonexistent"], "/nonexistent: No such file"),
        (["--config", "/"], "/: not a regular file"),
        (["--log-level", "loud"], "log_level: 'loud'"),
    ):
        done = run(*args)
        equal(done.returncode, USAGE, str(args))
        contains(done.stderr, text)
        equal(done.stdout, "", "standard output")


def mistakes_in_the_configuration_name_file_and_line(scratch):
    path = scratch / "c.conf"
    path.write_text("# one\nheartbeat = 10\n")
    done = run("--config", path, "--check-config")
    equal(done.returncode, USAGE, "bad unit")
    contains(done.stderr, f"{path}:2: heartbeat: '10': expected a unit")
    path.write_text("\n\nhartbeat = 10s\n")
    contains(run("--config", path, "--data", scratch / "never").stderr, f"{path}:3: no such option 'hartbeat'")
    equal((scratch / "never").exists(), False, "nothing was made")
    path.write_text("heartbeat = 10s\n")
    equal(run("--config", path, "--check-config").returncode, OK, "good file")
    equal(run("--config", f"-{path}", "--print-config").stdout, run("--config", path, "--print-config").stdout, "a file that may be missing")
    equal(run("--config", f"-{scratch}/none", "--check-config").returncode, OK, "and is")
    contains(run("--config", path, "--print-config").stdout, "heartbeat = 10s")


def certificate(scratch, name, days=90, hosts=0, domain="example.org"):
    """A self-signed one with its key, which only its owner may read."""
    names = ["-addext", "subjectAltName=" + ",".join(f"DNS:node-{n:05}.hillock.{domain}" for n in range(hosts))] if hosts else []
    subprocess.run(["openssl", "req", *names, "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", str(days),
                    "-subj", f"/CN={name}", "-keyout", scratch / f"{name}.key", "-out", scratch / f"{name}.pem"], check=True,
                   capture_output=True)
    (scratch / f"{name}.key").chmod(0o600)


def revocation_list(scratch, *until):
    """An empty one of the certificate "one"; one that is good for a second has expired when this returns."""
    (scratch / "index.txt").touch()
    (scratch / "crlnumber").write_text("01\n")
    config = write(scratch, f"[ca]\ndefault_ca=d\n[d]\ndatabase={scratch}/index.txt\ncrlnumber={scratch}/crlnumber\ndefault_md=sha256\n", "ca")
    subprocess.run(["openssl", "ca", "-gencrl", "-config", config, "-keyfile", scratch / "one.key", "-cert", scratch / "one.pem",
                    "-out", scratch / "list.pem", *map(str, until)], check=True, capture_output=True)
    time.sleep(2 if until[1] == 1 else 0)
    return scratch / "list.pem"


def check_config_looks_at_what_the_settings_name(scratch):
    scratch.chmod(0o755)
    certificate(scratch, "one")
    certificate(scratch, "two", days=3)
    (scratch / "bad").write_text("nonsense")
    (scratch / "owned").mkdir()

    def check(status, text, **settings):
        lines = {"data": scratch / "data", "listen": "tls://127.0.0.1:0", "tls_cert": scratch / "one.pem", "tls_key": scratch / "one.key"}
        path = write(scratch, "".join(f"{key} = {value}\n" for key, value in {**lines, **settings}.items()))
        done = run("--config", path, "--check-config")
        equal((done.returncode, done.stdout), (status, "" if status else "the settings are valid\n"), f"{settings}: {done.stderr}")
        contains(done.stderr, text)
    if "without TLS" in run("--config", write(scratch, f"tls_cert = {scratch}/one.pem\ntls_key = x"), "--check-config").stderr:
        raise Skip("built without TLS")
    check(OK, "")
    check(OK, "expires in", tls_cert=scratch / "two.pem", tls_key=scratch / "two.key")
    check(USAGE, "written.conf:4: tls_key: private key: it does not match the certificate", tls_key=scratch / "two.key")
    long_domain = "subdomain." * 13 + "example"  # newer versions of wolfSSL limit the number of names
    certificate(scratch, "large", hosts=100, domain=long_domain)
    certificate(scratch, "huge", hosts=120, domain=long_domain)
    check(OK, "", tls_cert=scratch / "large.pem", tls_key=scratch / "large.key")
    check(USAGE, "tls_key: private key: it does not match the certificate", tls_cert=scratch / "large.pem")
    check(USAGE, "written.conf:3: tls_cert: certificate: it is too large", tls_cert=scratch / "huge.pem", tls_key=scratch / "huge.key")
    certificate(scratch, "many", hosts=500)  # only a build with a limit on names has that message; any other must accept these
    many = run("--config", write(scratch, f"data = {scratch}/data\ntls_cert = {scratch}/many.pem\ntls_key = {scratch}/many.key"),
               "--check-config")
    equal(many.returncode == OK or "alternative names, which this wolfSSL cannot read" in many.stderr, True, many.stderr)
    check(USAGE, f"written.conf:3: tls_cert: {scratch}/none.pem: No such file", tls_cert=scratch / "none.pem")
    check(USAGE, f"tls_ca: {scratch}/bad: it contains no PEM", tls_ca=scratch / "bad", tls_verify="required")
    check(USAGE, "listen: directory /nonexistent: No such file", listen="unix:///nonexistent/socket")
    check(USAGE, "data: directory /nonexistent: No such file", data="/nonexistent/data")
    check(OK, "blob_s3_bucket: has no effect: blob_backend is not s3", blob_s3_bucket="bucket")
    trusted = {"tls_ca": scratch / "one.pem", "tls_verify": "required"}
    check(USAGE, "tls_crl: revocation list: it has expired", tls_crl=revocation_list(scratch, "-crlsec", 1), **trusted)
    check(OK, "expires within a day", tls_crl=revocation_list(scratch, "-crlsec", 3600), **trusted)
    check(OK, "", tls_crl=revocation_list(scratch, "-crldays", 30), **trusted)
    if os.geteuid() == 0:
        check(USAGE, "user: \"nobody-of-that-name\" not found", user="nobody-of-that-name")
        check(USAGE, f"tls_key: {scratch}/one.key: Permission denied", user="nobody")
        os.chown(scratch / "owned", pwd.getpwnam("nobody").pw_uid, -1)
        check(USAGE, f"tls_key: {scratch}/one.key: Permission denied", data=scratch / "owned")
        path = write(scratch, f"user = root\ndata = {scratch}/data\n")
        path.chmod(0o644)
        daemon = scratch / "hillockd"
        shutil.copy(DAEMON, daemon)
        done = subprocess.run([daemon, "--config", path, "--check-config"], capture_output=True, text=True, user="nobody", check=False)
        equal(done.returncode, OK, f"a look by somebody else: {done.stderr}")
        contains(done.stderr, "user: only root can check file access as root")
    else:
        skip_part("config_check_as_another_user", "it needs root")
    equal((scratch / "data").exists(), False, "a check makes nothing")


def a_reload_says_what_the_next_start_would_make_of_the_settings(scratch):
    path = write(scratch, "log_level = warn\n")
    broker = start(scratch / "data", "--config", path)
    ready(broker)
    steps = (
        ("log_level = info\nconns_max = 100\n", "info main settings settings applied: 1; these need a restart: conns_max"),
        ("hartbeat = 1s\n", f"error main settings the next start will refuse the settings: {path}:1: no such option 'hartbeat'"),
        ("tls_cert = /nonexistent\ntls_key = /nonexistent\n", "error main settings the next start will refuse the settings: /nonexistent: No"),
    )
    for settings, text in steps:
        path.with_suffix(".new").write_text(settings)
        path.with_suffix(".new").rename(path)  # as an editor does
        broker.process.send_signal(signal.SIGHUP)
        broker.wait_for(re.escape(text))
    equal(broker.end(signal.SIGTERM), OK, "exit code")


def it_starts_serves_and_stops_on_sigterm_with_0(scratch):
    broker = start(scratch / "data")
    with socket.create_connection(("127.0.0.1", ready(broker)), WAIT_S):
        pass
    equal((scratch / "data").stat().st_mode & 0o777, 0o700, "mode of the data directory")
    equal(broker.end(signal.SIGTERM), OK, "exit code")
    again = start(scratch / "data")
    ready(again)
    equal(again.end(signal.SIGINT), OK, "exit code of SIGINT after a restart")


def a_unix_socket_is_served_and_named(scratch):
    path = scratch / "h.sock"
    broker = start(scratch / "data", "--listen", f"unix://{path}")
    broker.wait_for(re.escape(f"ready: listening on unix://{path}\n"))
    with socket.socket(socket.AF_UNIX) as client:
        client.connect(str(path))
    equal(broker.end(signal.SIGTERM), OK, "exit code")


def a_stop_does_not_wait_for_a_silent_connection(scratch):
    broker = start(scratch / "data")
    with socket.create_connection(("127.0.0.1", ready(broker)), WAIT_S):
        equal(broker.end(signal.SIGTERM), OK, "exit code")


def a_second_signal_ends_it_at_once_and_loses_nothing(scratch):
    broker = start(scratch / "data")
    with socket.create_connection(("127.0.0.1", ready(broker)), WAIT_S):  # its end is waited for
        broker.process.send_signal(signal.SIGTERM)
        broker.wait_for("main stopping")
        equal(broker.end(signal.SIGINT), -signal.SIGINT, "ended by the second one")
    again = start(scratch / "data")
    ready(again)
    equal(again.end(signal.SIGTERM), OK, "the next life")


def sighup_changes_nothing_and_is_noted(scratch):
    broker = start(scratch / "data")
    ready(broker)
    broker.process.send_signal(signal.SIGHUP)
    broker.wait_for(r'info tls reloaded text="no certificate is configured')
    equal(broker.end(signal.SIGTERM), OK, "exit code")


def a_directory_in_use_is_refused_with_2(scratch):
    broker = start(scratch / "data")
    ready(broker)
    second = run("--data", scratch / "data", "--listen", "tcp://127.0.0.1:0")
    equal(second.returncode, DATA, "second broker")
    contains(second.stderr, "LOCKED")
    equal(run("fsck", scratch / "data").returncode, DATA, "fsck of a directory in use")
    equal(broker.end(signal.SIGTERM), OK, "the first one is unharmed")


def a_directory_that_becomes_free_meanwhile_is_taken(scratch):
    broker = start(scratch / "data")
    ready(broker)
    equal(broker.end(signal.SIGTERM), OK, "exit code")
    with open(scratch / "data/lock", "rb") as lock:  # as a predecessor that is still stopping
        fcntl.flock(lock, fcntl.LOCK_EX)
        broker = start(scratch / "data")
        broker.wait_for("warn main waiting text=\"another process is using this data directory\"")
    ready(broker)
    equal(broker.end(signal.SIGTERM), OK, "exit code")


def what_can_pass_ends_in_a_status_that_the_unit_retries(scratch):
    unit = UNIT.read_text()
    given_up = set(map(int, re.search(r"(?m)^RestartPreventExitStatus=(.*)$", unit).group(1).split()))
    equal(given_up, {USAGE, DATA}, "what the unit gives up at")
    contains(unit, "\nStartLimitIntervalSec=0\n")
    broker = start(scratch / "data")
    port = ready(broker)
    listen = f"tcp://127.0.0.1:{port}"
    equal(run("--data", scratch / "data", "--listen", "tcp://127.0.0.1:0", env=SUPERVISED).returncode, STORAGE, "directory in use")
    equal(run("--data", scratch / "other", "--listen", listen, env=SUPERVISED).returncode, STORAGE, "address in use")
    equal(run("--data", scratch / "other", "--listen", "tcp://192.0.2.1:0", "--config", write(scratch, "open = true"),
              env=SUPERVISED).returncode, STORAGE, "an address that is not there yet")
    equal(run("--data", scratch / "other", "--listen", "unix:///nonexistent/socket", env=SUPERVISED).returncode, USAGE, "a path of nowhere")
    equal(run("--data", scratch / "no/such", env=SUPERVISED).returncode, DATA, "no directory can be made there")
    equal(broker.end(signal.SIGTERM), OK, "the first one is unharmed")


def a_full_disk_ends_the_first_start_with_3_and_no_later_one(scratch):
    mounted = scratch / "disk"
    mounted.mkdir()
    if os.geteuid() != 0 or subprocess.run(["mount", "-t", "tmpfs", "-o", "size=40m", "tmpfs", mounted], check=False).returncode != 0:
        raise Skip("a small file system cannot be mounted here")
    small = write(scratch, "segment_size = 1MiB\nbatch_size = 512KiB\n")
    try:
        for was in ("nothing", "a store"):
            if was == "a store":
                broker = start(mounted / "data", "--config", small)
                ready(broker)
                equal(broker.end(signal.SIGKILL), -signal.SIGKILL, "killed")
            with open(mounted / "stranger", "wb", buffering=0) as stranger:
                try:
                    while stranger.write(bytes(65536)):
                        pass
                except OSError:
                    pass
            if was == "nothing":
                done = run("--data", mounted / "data", "--listen", "tcp://127.0.0.1:0", "--config", small)
                equal(done.returncode, STORAGE, f"start on a full disk: {done.stderr}")
            else:  # its reserve has the room that a start takes
                broker = start(mounted / "data", "--config", small)
                ready(broker)
                equal(broker.end(signal.SIGTERM), OK, "on a full disk, with a store on it")
            (mounted / "stranger").unlink()
        broker = start(mounted / "data", "--config", small)
        ready(broker)
        equal(broker.end(signal.SIGTERM), OK, "with room again")
    finally:
        subprocess.run(["umount", mounted], check=True)


def a_directory_with_other_files_is_refused_with_2(scratch):
    data = scratch / "data"
    data.write_text("I am a file")
    done = run("--data", data, "--listen", "tcp://127.0.0.1:0")
    equal(done.returncode, DATA, "a file instead of a directory")
    equal(run("--data", scratch / "no" / "such", "--listen", "tcp://127.0.0.1:0").returncode, DATA, "no parent directory")
    equal(run("fsck", scratch / "nothing").returncode, DATA, "fsck of nothing")


def a_damaged_identity_is_refused_with_2_and_never_made_anew(scratch):
    data = scratch / "data"
    broker = start(data)
    ready(broker)
    equal(broker.end(signal.SIGTERM), OK, "exit code")
    identity = data / "identity"
    if not identity.exists():
        raise AssertionError(f"no identity file among {sorted(os.listdir(data))}")
    before = identity.read_bytes()
    identity.write_bytes(bytes([before[0] ^ 1]) + before[1:])
    equal(run("--data", data, "--listen", "tcp://127.0.0.1:0").returncode, DATA, "damaged identity")
    identity.unlink()
    equal(run("--data", data, "--listen", "tcp://127.0.0.1:0").returncode, DATA, "missing identity beside a log")
    identity.write_bytes(before)
    back = start(data)
    ready(back)
    equal(back.end(signal.SIGTERM), OK, "with its identity back")


def an_address_that_a_killed_broker_still_has_is_waited_for(scratch):
    """The kernel closes the listeners of a ring some time after its process has ended."""
    for family, address in (socket.AF_INET, ("127.0.0.1", 0)), (socket.AF_UNIX, str(scratch / "socket")):
        with socket.create_server(address, family=family) as left:
            url = f"unix://{address}" if family == socket.AF_UNIX else f"tcp://127.0.0.1:{left.getsockname()[1]}"
            broker = start(scratch / "data", "--listen", url)
            broker.wait_for("leading in term")
            time.sleep(0.1)
        broker.wait_for(re.escape(f"ready: listening on {url}\n"))
        equal(broker.end(signal.SIGTERM), OK, "exit code")


def an_address_in_use_exits_1(scratch):
    broker = start(scratch / "a")
    port = ready(broker)
    second = run("--data", scratch / "b", "--listen", f"tcp://127.0.0.1:{port}")
    equal(second.returncode, USAGE, "address in use")
    contains(second.stderr, str(port))
    equal(broker.end(signal.SIGTERM), OK, "exit code")


def fsck_and_dump_read_a_directory_at_rest(scratch):
    broker = start(scratch / "data")
    ready(broker)
    equal(broker.end(signal.SIGTERM), OK, "exit code")
    checked = run("fsck", scratch / "data")
    equal(checked.returncode, OK, "fsck")
    contains(checked.stdout, "ok")
    equal(run("dump", scratch / "data").returncode, OK, "dump")


def a_broker_killed_with_9_starts_again(scratch):
    broker = start(scratch / "data")
    ready(broker)
    equal(broker.end(signal.SIGKILL), -signal.SIGKILL, "exit code")
    again = start(scratch / "data")
    ready(again)
    equal(again.end(signal.SIGTERM), OK, "exit code")


def status_of(broker):
    lines = pathlib.Path(f"/proc/{broker.process.pid}/status").read_text().splitlines()
    return {name: rest.split() for name, _, rest in (line.partition(":") for line in lines)}


def once_ready_it_can_gain_no_rights_and_says_where_that_is_switched_off(scratch):
    broker = start(scratch / "data", "--listen", f"unix://{scratch}/sock")
    ready(broker)
    equal(status_of(broker)["NoNewPrivs"], ["1"], "no new privileges")
    equal(broker.end(signal.SIGTERM), OK, "exit code")
    equal((scratch / "sock").exists(), False, "the socket, which is not in the data directory, is removed all the same")
    path = scratch / "open.conf"
    path.write_text("sandbox = false\ncore_dumps = true\n")
    broker = start(scratch / "data", "--config", path)
    broker.wait_for("no_sandbox text=\"disabled in the configuration")
    ready(broker)
    equal(status_of(broker)["NoNewPrivs"], ["0"], "not given up")
    equal(broker.end(signal.SIGTERM), OK, "exit code")


def started_as_root_it_becomes_the_user_of_its_configuration(scratch):
    path = scratch / "user.conf"
    path.write_text("user = no-such-user-here\n")
    done = run("--config", path, "--data", scratch / "data")
    equal(done.returncode, USAGE, "unknown user")
    contains(done.stderr, r'user: \"no-such-user-here\" not found')
    if os.geteuid() != 0:
        raise Skip("it needs root")
    scratch.chmod(0o711)
    path.write_text("user = nobody\n")
    nobody = str(pwd.getpwnam("nobody").pw_uid)
    broker = start(scratch / "data", "--config", path)
    ready(broker)
    status = status_of(broker)
    equal(status["Uid"], [nobody] * 4, "user")
    equal(status["CapEff"], ["0" * 16], "capabilities")
    equal((scratch / "data").stat().st_uid, int(nobody), "whose the data directory is")
    equal(broker.end(signal.SIGTERM), OK, "exit code")


def where_blobs_are_is_said_and_what_cannot_be_is_refused(scratch):
    broker = start(scratch / "data")
    broker.wait_for(r"info blobs ready backend=local")
    equal((scratch / "data/blobs").is_dir(), True, "the directory of blobs")
    equal(broker.end(signal.SIGTERM), OK, "exit code")
    path, keys = scratch / "c.conf", scratch / "credentials"
    settings = f'blob_backend = s3\nblob_s3_bucket = bucket\nblob_s3_endpoint = "http://127.0.0.1:9"\nblob_s3_credentials = "{keys}"\n'
    for lines, text in (
        ("blob_backend = s3\n", "blob_s3_bucket: must be set, because blob_backend is s3"),
        ("blob_backend = gcs\n", "blob_backend: 'gcs' is not local, s3 or none"),
        ("blob_s3_style = dns\n", "blob_s3_style: 'dns' is not path or host"),
        (settings, f"blob_s3_credentials: {keys}: No such file"),
        (settings.replace("http:", "s3:").split("blob_s3_credentials")[0], "blob_backend: the endpoint must be http://HOST"),
    ):
        path.write_text(lines)
        done = run("--config", path, "--data", scratch / "data", "--listen", "tcp://127.0.0.1:0")
        if "built without S3" in done.stderr:
            raise Skip("built without S3")
        equal(done.returncode, USAGE, lines)
        contains(done.stderr, text)
    keys.write_text("aws_access_key_id=AK\naws_secret_access_key=never seen\n".replace(" ", "_"))
    path.write_text(settings)
    broker = start(scratch / "data", "--config", path)
    broker.wait_for(r"info blobs ready backend=s3")
    equal(broker.end(signal.SIGTERM), OK, "exit code")
    equal("never_seen" in broker.text, False, "the secret is in what it says")
    path.write_text("blob_backend = none\n")
    broker = start(scratch / "data", "--config", path)
    broker.wait_for(r"info blobs ready backend=none")
    equal(broker.end(signal.SIGTERM), OK, "exit code")


def systemd_is_told_when_it_is_ready(scratch):
    path = scratch / "notify"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notify:
        notify.bind(str(path))
        notify.settimeout(WAIT_S)
        broker = start(scratch / "data", env=dict(os.environ, NOTIFY_SOCKET=str(path)))
        equal(notify.recv(100), b"READY=1", "first state")
        equal(broker.end(signal.SIGTERM), OK, "exit code")
        equal(notify.recv(100), b"STOPPING=1", "last state")


main([value for value in list(globals().values()) if callable(value) and getattr(value, "__module__", "") == "__main__"
      and value not in (run, write, start, ready, certificate, revocation_list, status_of)])
