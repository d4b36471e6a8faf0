"""Real TLS clients for long_tls_table.py. Each fetches one path from localhost, with its own default groups or with a list of them."""

import os
import pathlib
import shutil
import socket
import subprocess
import sys

import toolchains
from broker import WAIT_S, Process, wait_until

PATH = "/v1/openapi.json"
REQUEST = f"GET {PATH} HTTP/1.0\r\nHost: localhost\r\n\r\n"

PYTHON = """
import ssl, sys, urllib.request
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}),
                                     urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=sys.argv[2])))
sys.stdout.buffer.write(opener.open(sys.argv[1]).read())
"""
NODE = """
const [url, ca, groups] = process.argv.slice(1);
const options = { ca: require('fs').readFileSync(ca), family: 4, ecdhCurve: groups || undefined };
require('https').get(url, options, (response) => response.pipe(process.stdout));
"""
GO = """package main

import ("crypto/tls"; "crypto/x509"; "io"; "log"; "os")

func main() {
    ca, _ := os.ReadFile(os.Args[2])
    config := &tls.Config{RootCAs: x509.NewCertPool()}
    config.RootCAs.AppendCertsFromPEM(ca)
    curves := map[string]tls.CurveID{"X25519": tls.X25519, "P-256": tls.CurveP256, "P-384": tls.CurveP384, "P-521": tls.CurveP521}
    for _, name := range os.Args[3:] {
        config.CurvePreferences = append(config.CurvePreferences, curves[name])
    }
    conn, err := tls.Dial("tcp4", os.Args[1], config)
    if err != nil {
        log.Fatal(err)
    }
    io.Copy(conn, os.Stdin)
    io.Copy(os.Stdout, conn)
}
"""
JAVA = """
import java.io.FileInputStream;
import java.net.URI;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import javax.net.ssl.*;

public class Fetch {
    public static void main(String[] args) throws Exception {
        KeyStore cas = KeyStore.getInstance("PKCS12");
        cas.load(null, null);
        for (var ca : CertificateFactory.getInstance("X.509").generateCertificates(new FileInputStream(args[1])))
            cas.setCertificateEntry("ca" + cas.size(), ca);
        TrustManagerFactory trust = TrustManagerFactory.getInstance("PKIX");
        trust.init(cas);
        SSLContext context = SSLContext.getInstance("TLS");
        context.init(null, trust.getTrustManagers(), null);
        HttpsURLConnection.setDefaultSSLSocketFactory(context.getSocketFactory());
        URI.create(args[0]).toURL().openStream().transferTo(System.out);
        System.out.flush();
    }
}
"""
STANDARD_NAMES = {"X25519": "x25519", "P-256": "secp256r1", "P-384": "secp384r1", "P-521": "secp521r1"}


def run(*command: object, stdin: str = "", env: dict[str, str] | None = None) -> subprocess.CompletedProcess[str]:
    return subprocess.run([str(part) for part in command], input=stdin, capture_output=True, text=True, errors="replace", timeout=WAIT_S,
                          env={**os.environ, **(env or {})}, check=False)


def curl(url: str, *options: object) -> subprocess.CompletedProcess[str]:
    return run("curl", "-sS", "--noproxy", "*", *options, url)


def openssl_groups(scratch: pathlib.Path, groups: list[str]) -> dict[str, str]:
    """The environment in which a program that uses OpenSSL offers these groups, as under a system's security policy."""
    if not groups:
        return {}
    config = scratch / "groups.cnf"
    config.write_text(f"openssl_conf = a\n[a]\nssl_conf = b\n[b]\nsystem_default = c\n[c]\nGroups = {':'.join(groups)}\n")
    return {"OPENSSL_CONF": str(config)}


class Clients:
    """Each method that is named in NAMES returns what the client has received, with or without the head of the response."""

    NAMES = ("curl", "openssl", "gnutls", "python", "node", "go", "java", "nginx")

    def __init__(self, scratch: pathlib.Path, port: int, ca: pathlib.Path):
        self.scratch = scratch
        self.port = port
        self.ca = ca
        self.url = f"https://localhost:{port}{PATH}"
        self.nginx_program = shutil.which("nginx") or shutil.which("nginx", path="/usr/sbin")

    def is_installed(self, name: str) -> bool:
        if name == "go":
            return bool(shutil.which("go") or list(pathlib.Path("/usr/lib").glob("go-*/bin/go")))
        programs = {"gnutls": "gnutls-cli", "python": sys.executable, "java": "javac", "nginx": self.nginx_program or "nginx"}
        return bool(shutil.which(programs.get(name, name)))

    def curl(self, groups: list[str]) -> str:
        return curl(self.url, "--cacert", self.ca, *(["--curves", ":".join(groups)] if groups else [])).stdout

    def openssl(self, groups: list[str]) -> str:
        return run("openssl", "s_client", "-quiet", "-verify_return_error", "-CAfile", self.ca, "-connect", f"127.0.0.1:{self.port}",
                   *(["-groups", ":".join(groups)] if groups else []), stdin=REQUEST).stdout

    def gnutls(self, groups: list[str]) -> str:
        priority = "NORMAL" + (":-GROUP-ALL" if groups else "") + "".join(f":+GROUP-{STANDARD_NAMES[name].upper()}" for name in groups)
        return run("gnutls-cli", "--logfile", os.devnull, "--x509cafile", self.ca, "--priority", priority, "--single-key-share",
                   "-p", self.port, "127.0.0.1", stdin=REQUEST).stdout

    def python(self, groups: list[str]) -> str:
        return run(sys.executable, "-c", PYTHON, self.url, self.ca, env=openssl_groups(self.scratch, groups)).stdout

    def node(self, groups: list[str]) -> str:
        return run("node", "-e", NODE, self.url, self.ca, ":".join(groups)).stdout

    def go(self, groups: list[str]) -> str:
        program = self.scratch / "fetch"
        if not program.exists():
            (self.scratch / "fetch.go").write_text(GO)
            toolchains.go("build", "fetch.go", folder=self.scratch)
        return run(program, f"localhost:{self.port}", self.ca, *groups, stdin=REQUEST).stdout

    def java(self, groups: list[str]) -> str:
        if not (self.scratch / "Fetch.class").exists():
            (self.scratch / "Fetch.java").write_text(JAVA)
            toolchains.run(["javac", "Fetch.java"], self.scratch)
        named = [f"-Djdk.tls.namedGroups={','.join(STANDARD_NAMES[name] for name in groups)}"] if groups else []
        return run("java", "-XX:TieredStopAtLevel=1", *named, "-cp", self.scratch, "Fetch", self.url, self.ca).stdout

    def nginx(self, groups: list[str], version: str = "TLSv1.3") -> str:
        home = self.scratch / "nginx"
        home.mkdir(exist_ok=True)
        door = home / "door"
        door.unlink(missing_ok=True)
        folders = "".join(f"{use}_temp_path {home}/{use};" for use in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        policy = f"proxy_ssl_conf_command Groups {':'.join(groups)};" if groups else ""
        (home / "conf").write_text(f"""daemon off; master_process off; pid {home}/pid; events {{}}
            http {{ access_log off; {folders} server {{ listen unix:{door}; location / {{
                proxy_pass https://127.0.0.1:{self.port}; proxy_ssl_protocols {version}; {policy} proxy_buffering off;
                proxy_ssl_verify on; proxy_ssl_name localhost; proxy_ssl_trusted_certificate {self.ca}; }} }} }}""")
        proxy = Process([self.nginx_program, "-e", home / "log", "-p", home, "-c", home / "conf"])

        def listens() -> bool:
            with socket.socket(socket.AF_UNIX) as probe:
                return probe.connect_ex(str(door)) == 0
        wait_until(listens, "the socket of nginx")
        received = curl(f"http://localhost{PATH}", "--unix-socket", door).stdout
        proxy.kill_group()
        return received
