"""The console and `hillock login` against a real provider, and what the console offers to each kind of principal.

npm installs oidc-provider into ~/.cache/hillock once. Without npm or its registry those tests are skipped.
Pictures go to BUILD_DIR/console. Usage: run.py long_single_sign_on BUILD_DIR [TEST...]"""

import fcntl
import json
import os
import pathlib
import re
import signal
import subprocess
import time

from broker import BUILD, HILLOCK, WAIT_S, Broker, Process, Skip, at_the_same_time, contains, equal, main, offline, wait_until
from browser import ENTER, Browser
from gateway import Gateway
from long_upgrade import release
from npm_tools import installed
from ports import free_port

ROOT_TOKEN = "0123456789abcdef0123"


def rule(effect, principal, verbs, target="*"):
    return {"effect": effect, "principal": principal, "verbs": verbs.split(","), "target": target, "vnet": "*"}


def define(scratch, broker, principals, rules=()):
    (scratch / "root.token").write_text(ROOT_TOKEN)
    root = {"name": "root", "vnets": ["*"], "token_file": "root.token"}
    (scratch / "site.json").write_text(json.dumps({"principals": [root, *principals], "rules": [rule("allow", "root", "*"), *rules]}))
    broker.run("apply", "-f", scratch / "site.json")


class Site:
    """A provider with a private CA, and a broker that knows the user ann. The provider is another site than the console."""

    def __init__(self, scratch, life=600):
        if "built without" in offline("--check-config", "--data", scratch, "--oidc", "corp issuer=https://a audience=b").stderr:
            raise Skip("hillockd was built without libjose")
        packages = installed("oidc-provider", "oidc-provider@9.17.0")
        self.scratch, self.port, self.ca = scratch, free_port(), scratch / "provider.pem"
        self.url = f"http://127.0.0.1:{self.port}/hillock/"
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=idp",
                        "-addext", "subjectAltName=DNS:localhost", "-keyout", scratch / "provider.key", "-out", self.ca],
                       check=True, capture_output=True)
        self.state = {}
        self.set(life=life, code_life=600, removed=[], redirects=[self.url])
        self.provider = Process(["node", pathlib.Path(__file__).with_name("identity_provider.mjs"), packages, scratch])
        self.issuer = self.provider.wait_for(r"issuer (https\S+)\n")[1]
        self.broker = Broker(scratch / "data", heartbeat="30s",
                             oidc=f'"corp issuer={self.issuer} audience=hillock audience=native ca={self.ca} refresh=500ms"')
        self.broker.wait_for("oidc ready")
        define(scratch, self.broker, [{"name": "ann", "vnets": ["default", "lab"], "claims": ["corp:sub=ann"]}])
        self.env = os.environ | {"HILLOCK_CONFIG": str(scratch / "home/config"), "HILLOCK_URL": self.broker.url}

    def set(self, **changes):
        self.state |= changes
        (self.scratch / "provider.new").write_text(json.dumps(self.state))
        (self.scratch / "provider.new").rename(self.scratch / "provider.json")

    def gateway(self, client="hillock"):
        return Gateway(self.broker.url, "--oidc-issuer", self.issuer, "--oidc-client-id", client, "--public-url", self.url, port=self.port)

    def authorizations(self):
        return self.provider.output().count("authorization request")

    def run(self, *args, status=0):
        done = subprocess.run([HILLOCK, *map(str, args)], env=self.env, capture_output=True, text=True, timeout=WAIT_S)
        equal(done.returncode, status, f"hillock {args}: {done.stderr}")
        return done.stdout + done.stderr

    def begin_login(self, client="hillock"):
        return Process([HILLOCK, "login", "--issuer", self.issuer, "--client-id", client, "--issuer-ca", self.ca], env=self.env)

    def log_in(self, browser, user="ann", client="hillock"):
        """Returns the command after its end."""
        login = self.begin_login(client)
        browser.devtools("Network.clearBrowserCookies")
        browser.send("/url", url=login.wait_for(r"open (\S+) and confirm")[1])
        submit(browser, "Continue")
        sign_in(browser, user)
        login.end()
        return login


def shows(browser, text):
    """Unlike Browser.sees, this outlasts a navigation."""
    def found():
        try:
            return text in browser.value("document.body.innerText")
        except AssertionError:
            return False
    try:
        wait_until(found, text, pause_s=0.2)
    except AssertionError as error:
        raise AssertionError(f"{error}\n{browser.value('location.href + document.body.innerText')[:1000]}\n{browser.log()}") from None


def submit(browser, button):
    shows(browser, button)
    browser.click(button)


def sign_in(browser, user):
    shows(browser, "Sign-in")
    browser.fill(login=user, password="any" + ENTER)
    shows(browser, "Authorize")
    submit(browser, "Continue")


def console_login(site, browser, user, place=""):
    browser.send("/url", url=site.url + place)
    submit(browser, f"Log in with {site.issuer.removeprefix('https://')}")
    sign_in(browser, user)


def a_browser_logs_in_and_out(scratch):
    site = Site(scratch)
    site.gateway()
    with Browser(scratch, ("localhost",)) as browser:
        browser.open(site.url)
        shows(browser, "Log in with")
        browser.check_accessible("the login page")
        browser.picture(BUILD / "console/login-provider.png")
        console_login(site, browser, "ann", "?vnet=lab#/queues?filter=x")
        shows(browser, "No queues yet")
        equal(browser.value("location.href"), site.url + "?vnet=lab#/queues?filter=x", "the place after the login")
        browser.sees("Namespace: lab")
        equal(browser.value("[sessionStorage.length, JSON.stringify(localStorage).includes('eyJ')]"), [0, False], "what a script can find")
        browser.press("Log out")
        shows(browser, "Log in with")
        browser.send("/refresh")
        shows(browser, "Log in with")
        time.sleep(1)
        equal(site.authorizations(), 1, "requests to the provider")
        browser.fill(token=ROOT_TOKEN + ENTER)
        browser.sees("root", ".session")


def the_console_shows_why_a_login_is_refused(scratch):
    site = Site(scratch)
    gateway = site.gateway()
    with Browser(scratch, ("localhost",)) as browser:
        console_login(site, browser, "<b>eve")
        shows(browser, "no enabled principal has a claim of corp:sub=<b>eve")
        equal(browser.texts("[role=alert]"), ["no enabled principal has a claim of corp:sub=<b>eve; claims with other values: sub"],
              "the refusal")
        browser.picture(BUILD / "console/login-refused.png")
        browser.devtools("Network.clearBrowserCookies")
        browser.click(f"Log in with {site.issuer.removeprefix('https://')}")
        submit(browser, "[ Cancel ]")
        shows(browser, "The provider refused the login: access_denied (End-User aborted interaction)")
        browser.click(f"Log in with {site.issuer.removeprefix('https://')}")
        shows(browser, "Sign-in")
        browser.send("/url", url=site.url + "?code=any&state=wrong")
        shows(browser, "does not belong to a login that this tab has started")
        equal(browser.value("location.search"), "", "the query")
        gateway.stop()
        site.gateway("other")
        console_login(site, browser, "ann")
        shows(browser, "the JWT is meant for another audience")


def the_console_renews_its_login_until_the_user_is_removed(scratch):
    life = 6
    site = Site(scratch, life)
    site.gateway()
    with Browser(scratch, ("localhost",)) as browser:
        console_login(site, browser, "ann", "#/workers")
        wait_until(lambda: site.authorizations() == 2, "a renewal")
        shows(browser, "No worker is connected")
        site.set(down=True)
        browser.value("window.mark = 1")
        time.sleep(life + 2)
        site.broker.run("queue", "create", "during-outage", "--token-file", scratch / "root.token", "--namespace", "default")
        browser.press("Queues")
        browser.sees("during-outage")
        equal(browser.value("window.mark"), 1, "the page is still the same")
        site.set(down=False)
        wait_until(lambda: site.authorizations() == 3, "a renewal after the outage")
        shows(browser, "during-outage")
        site.set(removed=["ann"])
        removed = time.monotonic()
        shows(browser, "The provider refused the login")
        assert time.monotonic() - removed < life + 5, "access has ended with the ID token"
        asked = site.authorizations()
        time.sleep(6)
        equal(site.authorizations(), asked, "requests after the refusal")


def the_command_logs_in_and_renews(scratch):
    life = 5
    site = Site(scratch, life)
    with Browser(scratch, ("localhost",)) as browser:
        login = site.log_in(browser)
    equal((login.process.returncode, login.output().split()[:2]), (0, ["principal", "ann"]), login.text)
    folder = scratch / "home/config.logins"
    equal({file.stat().st_mode & 0o777 for file in folder.iterdir()}, {0o600}, "the modes")
    contains(site.run("queue", "ls", "--server", site.broker.url.replace("127.0.0.1", "localhost"), status=5), "no token was given")
    site.run("principal", "ls", status=5)
    site.run("principal", "ls", "--token-file", scratch / "root.token")
    time.sleep(life)
    at_the_same_time(*[lambda: site.run("queue", "ls")] * 6)  # the provider revokes the login if a refresh token is used twice
    worker = Process([HILLOCK, "work", "job", "--exec", f"sleep {2 * life}; echo attempt $HILLOCK_ATTEMPT"], env=site.env)
    contains(site.run("submit", "job", "--wait", "-o", "raw"), "attempt 1")
    worker.end(signal.SIGTERM)
    site.set(life=8)
    time.sleep(life)
    site.run("queue", "ls")
    site.set(down=True)
    site.run("queue", "ls")
    time.sleep(8)
    contains(site.run("queue", "ls", status=4), "the identity provider is unavailable")
    with next(folder.glob("*.lock")).open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        contains(site.run("queue", "ls", "--timeout", "200ms", status=4), "another command is still waiting")
    site.set(down=False, life=3)
    site.run("queue", "ls")
    site.set(removed=["ann"])
    time.sleep(3)
    contains(site.run("queue", "ls", status=5), "run hillock login")
    site.run("context", "ls")
    equal(site.run("logout"), "", "what logout says")
    contains(site.run("queue", "ls", status=5), "no token was given")
    assert not any(re.search("refresh_token|eyJ", file.read_text()) for file in folder.iterdir()), "the tokens are deleted"
    Process([HILLOCK, "login"], env=site.env).wait_for("confirm the code")


def the_command_logs_in_by_the_browser_flow_with_a_secret(scratch):
    site = Site(scratch)
    (scratch / "secret").write_text("a:b+c%20/-~")
    login = Process([HILLOCK, "login", "--issuer", site.issuer, "--client-id", "native", "--issuer-ca", site.ca, "--browser",
                     "--client-secret-file", scratch / "secret"], env=site.env | {"BROWSER": "true"})
    with Browser(scratch, ("localhost",)) as browser:
        browser.send("/url", url=login.wait_for(r"open (\S+) in a browser")[1])
        sign_in(browser, "ann")
        shows(browser, "offline access")  # this provider gives a refresh token only after a consent
        submit(browser, "Continue")
        shows(browser, "The provider has confirmed your login")
    equal((login.end(), login.output().split()[:2]), (0, ["principal", "ann"]), login.text)

    saved = next((scratch / "home/config.logins").glob("*.json"))
    saved.write_text(json.dumps(json.loads(saved.read_text()) | {"expires": 0, "renew": 0}))
    site.run("queue", "ls")
    site.provider.wait_for("token refresh_token ok")
    equal(site.run("logout"), "", "what logout says")


def a_running_command_takes_up_a_new_login(scratch):
    site = Site(scratch, 20)
    with Browser(scratch, ("localhost",)) as browser:
        site.log_in(browser)
        worker = Process([HILLOCK, "work", "job", "--exec", "echo done"], env=site.env)
        site.set(removed=["ann"], life=4)
        worker.wait_for("run hillock login")
        site.set(removed=[])
        site.log_in(browser)
    time.sleep(12)  # both ID tokens expire, and only the worker can have renewed the second
    contains(site.run("submit", "job", "--wait", "-o", "raw", "--token-file", scratch / "root.token"), "done")


def a_failed_login_of_the_command_saves_nothing(scratch):
    site = Site(scratch)
    contains(site.run("login", status=1), "needs --issuer and --client-id")
    contains(site.run("login", "--issuer", site.issuer, "--client-id", "hillock", status=4), "certificate")
    contains(site.run("login", "--issuer", "http://localhost.invalid", "--client-id", "hillock", status=5), "is not an https:// URL")
    with Browser(scratch, ("localhost",)) as browser:
        for user, client, cause in (("eve", "hillock", "no enabled principal has a claim"), ("ann", "other", "another audience")):
            login = site.log_in(browser, user, client)
            equal((login.process.returncode, cause in login.text), (5, True), login.text)
        login = site.begin_login()
        browser.send("/url", url=login.wait_for(r"open (\S+) and confirm")[1])
        submit(browser, "[ Abort ]")
        equal((login.end(), "access_denied" in login.text), (5, True), login.text)
    site.set(code_life=2, device={"user_code": "A\x1b[2J\u009bB"})
    login = site.begin_login()
    equal((login.end(), "not confirmed in time" in login.text, "code A?[2J??B\n" in login.text), (4, True, True), login.text)
    site.set(code_life=1, device={"expires_in": 600})  # the provider is the first to notice
    login = site.begin_login()
    equal((login.end(), "not confirmed in time" in login.text), (4, True), login.text)
    site.set(code_life=600, slow_down=True)
    login = site.begin_login()
    times = site.provider.wait_for(r"slow_down (\d+)\n.* authorization_pending (\d+)\n")
    assert int(times[2]) - int(times[1]) >= 6000, "slow_down adds 5 s to the interval"
    equal((login.end(signal.SIGINT), (scratch / "home").exists()), (-signal.SIGINT, False), "Ctrl-C, and whether anything is saved")


def the_gateway_checks_its_provider_options(scratch):
    server = f"unix://{scratch}/no-broker"
    for flags, cause in ((["--oidc-issuer", "https://localhost"], "needs both"), (["--oidc-scopes", "openid"], "needs both"),
                         (["--oidc-issuer", "http://id.invalid", "--oidc-client-id", "a"], "expected an https://"),
                         (["--oidc-issuer", "https://a; script-src *", "--oidc-client-id", "a"], "expected an https://")):
        gateway = Process([HILLOCK, "gateway", "--server", server, "--listen", "http://127.0.0.1:0", *flags])
        equal((gateway.end(), cause in gateway.text), (1, True), gateway.text)
    gateway = Gateway(server, "--oidc-issuer", "https://id.invalid/realms/a", "--oidc-client-id", "a", "--oidc-token-origin",
                      "https://token.invalid:8443")
    policy = gateway.ask("GET", "/").headers["Content-Security-Policy"]
    contains(policy, "connect-src 'self' https://id.invalid https://token.invalid:8443;")


class Team:
    """Principals with different rights in the namespace lab, which has two queues, a worker, a schedule and a dead letter."""

    RIGHTS = {"wall": [("monitor", "*")], "reader": [("see", "*")], "mailer": [("see", "*"), ("control", "mail")], "member": None}

    def __init__(self, scratch):
        self.broker = Broker(scratch / "data", heartbeat="30s")
        rules = [rule("deny", name, "*") for name, rights in self.RIGHTS.items() if rights]
        rules += [rule("allow", name, *right) for name, rights in self.RIGHTS.items() for right in rights or []]
        for name in self.RIGHTS:
            (scratch / name).write_text(name + ROOT_TOKEN)
        define(scratch, self.broker, [{"name": name, "vnets": ["lab"], "token_file": name} for name in self.RIGHTS], rules)
        member = "--token-file", scratch / "member"
        self.task = self.broker.ask("submit", "billing", *member)["id"]
        self.broker.worker("mail", "exit 1", "--name", "postman", *member)
        self.broker.run("submit", "mail", "--max-attempts", 1, "--wait", *member, status=3)
        self.broker.run("schedule", "add", "nightly", "--type", "billing", "--every", "1d", *member)
        self.gateway = Gateway(self.broker.url)

    def refusals(self):
        self.broker.end(signal.SIGTERM)
        return [line for line in (self.broker.data / "audit.log").read_text().splitlines()
                if "refused" in line and any(name in line for name in self.RIGHTS)]


def a_monitor_uses_the_command_and_the_api(scratch):
    team, wall = Team(scratch), ("--token-file", scratch / "wall")
    for command in ("queue ls", "queue show mail", "queue demand mail", "worker ls", "worker show postman", "top --count 1"):
        contains(team.broker.run(*command.split(), *wall), "demand" if "demand" in command else "mail")
    for path in ("queues", "queues/mail", "queues/mail/demand", "workers", "workers/postman", "activity", "doctor?queues"):
        team.gateway.ask("GET", f"/v1/{path}", token="wall" + ROOT_TOKEN)
    equal(team.broker.ask("acl", "mine", *wall), {"vnet": "lab", "verbs": ["monitor"], "allowed": []}, "the rights of wall")
    equal(team.gateway.ask("GET", "/v1/acl/mine?test=control:mail&test=control:billing", token="mailer" + ROOT_TOKEN).json,
          {"vnet": "lab", "verbs": ["monitor", "see", "control"], "allowed": ["control:mail"]}, "the rights of mailer")
    team.gateway.ask("GET", "/v1/acl/mine?test=mail", token="mailer" + ROOT_TOKEN, status=400)
    team.broker.run("queue", "pause", "mail", *wall, status=5)
    equal({"control" in line for line in team.refusals()}, {True}, "only the pause is refused in the audit log")


def the_console_offers_only_what_is_allowed(scratch):
    team = Team(scratch)
    seen = ["Overview", "Queues", "Tasks", "Groups", "Dead letters", "Workers", "Directory", "Schedules"]
    places = {"": None, "queues": "New queue…", "queues/mail": "Purge…", "queues/billing": "Purge…", "workers": None,
              "workers/postman": "Drain…", f"tasks/{team.task}": "Cancel task…", "tasks?queue=mail": "Retry all…", "dead": "Drop…",
              "tasks?state=dead": "Move all…",
              "schedules": "Run now", "groups": None, "directory": None, "try": "Submit the task", "access": None, "cluster": None}
    with Browser(scratch) as browser:
        for name, pages, changeable in (("wall", ["Overview", "Queues", "Workers"], []), ("reader", seen, []),
                                        ("mailer", seen, ["queues", "queues/mail", "tasks?queue=mail", "dead"]),
                                        ("member", [*seen, "Try it"], [place for place in places if places[place]])):
            browser.open(f"{team.gateway.url}/#/")
            browser.fill(token=name + ROOT_TOKEN + ENTER)
            browser.sees("Busiest queues")
            browser.sees("No worker serves billing", "strong")
            equal("(namespace" in browser.texts("main")[0], False, "the principal's own namespace is shown as another")
            equal(browser.texts("nav a"), pages, f"the pages of {name}")
            for place, button in places.items():
                browser.open(f"{team.gateway.url}/#/{place}")
                equal(button in browser.texts("main button"), place in changeable, f"{button} on {place} for {name}")
                offered = [link.split("/")[1] for link in browser.value("[...document.querySelectorAll('nav a')].map(one => one.hash)")]
                equal("You may not see this" in browser.texts("main")[0], re.split("[/?]", place)[0] not in offered, f"{name} on {place}")
                links = browser.value("[...document.querySelectorAll('main a[href*=\"#\"]')].map(one => one.hash.split(/[/?]/)[1])")
                equal(set(links) - set(offered), set(), f"links on {place} that {name} cannot follow")
                if name in ("wall", "mailer"):
                    browser.picture(BUILD / f"console/{name}-{re.sub('[^a-z]+', '-', place) or 'overview'}.png")
            browser.press("Log out")
            browser.sees("Log in", "h1")
        equal(browser.log(), [], "the browser's log")
    equal(team.refusals(), [], "refusals in the audit log")


def the_console_offers_everything_with_an_older_broker(scratch):
    prefix = release("0.3.0")
    broker = Process([prefix / "sbin/hillockd", "--data", scratch / "data", "--listen", "tcp://127.0.0.1:0"])
    url = broker.wait_for(r"(tcp://127\.0\.0\.1:\d+)\n")[1]
    gateway = Gateway(url)
    admin = gateway.ask("POST", "/v1/principals/root?admin&with-token", status=None).json["secret"]
    token = gateway.ask("POST", "/v1/principals/bob?with-token", token=admin, status=None).json["secret"]
    with Browser(scratch) as browser:
        browser.open(f"{gateway.url}/#/queues")
        browser.fill(token=token + ENTER)
        browser.sees("No queues yet")
        equal((browser.texts("nav a")[-2:], browser.texts("main .head button")), (["Access", "Cluster"], ["New queue…"]), "what is offered")


if __name__ == "__main__":
    main([a_browser_logs_in_and_out, the_console_shows_why_a_login_is_refused, the_console_renews_its_login_until_the_user_is_removed,
          the_command_logs_in_and_renews, the_command_logs_in_by_the_browser_flow_with_a_secret, a_running_command_takes_up_a_new_login,
          a_failed_login_of_the_command_saves_nothing, the_gateway_checks_its_provider_options,
          a_monitor_uses_the_command_and_the_api, the_console_offers_only_what_is_allowed,
          the_console_offers_everything_with_an_older_broker])
