"""`hillock login` and the console against imitations of six identity providers. Usage: run.py long_vendors BUILD_DIR [TEST...]"""

import dataclasses
import json
import os
import pathlib
import re
import signal
import subprocess
import urllib.request
from typing import Any

from broker import HILLOCK, WAIT_S, Broker, Process, Skip, contains, equal, main, offline, wait_until
from browser import ENTER, Browser
from gateway import Gateway
from long_single_sign_on import ROOT_TOKEN, define, shows
from long_upgrade import release
from ports import free_port
from vendors import Provider, group_ids

RECIPES = pathlib.Path(__file__).resolve().parents[3] / "docs/operate/identity-providers.md"
HEADINGS = {"entra": "Microsoft Entra ID", "okta": "Okta", "keycloak": "Keycloak", "google": "Google", "cognito": "Amazon Cognito",
            "dex": "Dex"}
REFUSED, UNAVAILABLE = 5, 4


class Site:
    """A broker that knows the provider, and a user of the command. `claims` has one claim for each principal."""

    def __init__(self, scratch: pathlib.Path, provider: Provider, claims: dict[str, str], setting: str = "",
                 hillockd: pathlib.Path | None = None) -> None:
        if "built without" in offline("--check-config", "--data", scratch, "--oidc", "corp issuer=https://a audience=b").stderr:
            raise Skip("hillockd was built without libjose")
        self.scratch, self.provider, self.hillock = scratch, provider, HILLOCK
        self.trust = {"SSL_CERT_FILE": str(provider.ca)} if provider.ca.exists() else {}

        # The shell puts another program in the place of the first argument, which is the broker of this build.
        swap = ["sh", "-c", f'shift; exec {hillockd} "$@"', "sh"] if hillockd else []
        before = ["env", *(f"{name}={value}" for name, value in self.trust.items()), *swap]
        self.broker = Broker(scratch / "data", before, oidc=setting or provider.setting, heartbeat="30s")
        self.broker.wait_for("oidc ready")
        define(scratch, self.broker, [{"name": name, "claims": [claim]} for name, claim in claims.items()])

        self.env = os.environ | self.trust | {"HILLOCK_CONFIG": str(scratch / "home/config"), "HILLOCK_URL": self.broker.url}
        self.env |= {"BROWSER": "true"}
        self.client = "--issuer", provider.url, "--client-id", provider.quirks.device_client

    def run(self, *args: object, status: int = 0, **env: str) -> str:
        done = subprocess.run([self.hillock, *map(str, args)], env=self.env | env, capture_output=True, text=True, timeout=WAIT_S)
        equal(done.returncode, status, f"hillock {args}: {done.stderr}")
        return done.stdout if status == 0 else done.stderr

    def log_in(self, *options: object, user: str = "ann", status: int = 0, **env: str) -> Process:
        login = Process([self.hillock, "login", *options], env=self.env | env)
        said = login.wait_for(r"open (http\S+) (?:and confirm the code (\w+)|in a browser on this machine)\n")
        if said[2]:
            self.provider.approve(said[2], user)
        else:
            urllib.request.urlopen(self.provider.sign_in(said[1], user), timeout=WAIT_S).close()
        equal(login.end(), status, f"the end of the login: {login.text}")
        return login

    def principal(self, *options: str, **env: str) -> str:
        """The principal that the broker takes a new command for."""
        task = self.run("submit", "probe", "-o", "id", *options, **env).strip()
        return str(json.loads(self.run("task", "show", task, "-o", "json", HILLOCK_TOKEN=ROOT_TOKEN))["principal"])

    def saved(self, suffix: str) -> pathlib.Path:
        return next((self.scratch / "home/config.logins").glob(f"*.{suffix}"))

    def expire(self) -> None:
        """Makes the next command refresh the login."""
        self.saved("json").write_text(json.dumps(json.loads(self.saved("json").read_text()) | {"expires": 0, "renew": 0}))

    def audit(self, action: str) -> list[dict[str, Any]]:
        lines = (self.broker.data / "audit.log").read_text().split("\n")[:-1]
        return [line for line in map(json.loads, lines) if line["what"] == action]


# ---- the recipes of the manual ----

@dataclasses.dataclass
class Recipe:
    setting: str
    gateway: list[str]
    login: list[str]
    claims: dict[str, str]


def recipe_for(vendor: str, provider: Provider) -> Recipe:
    browser, device = provider.quirks.browser_client, provider.quirks.device_client
    values = {"ISSUER": provider.url, "CLIENT_ID": device, "BROWSER_CLIENT_ID": browser, "DEVICE_CLIENT_ID": device,
              "BROWSER_SECRET_FILE": provider.secret_files[browser], "DEVICE_SECRET_FILE": provider.secret_files[device],
              "GROUP_ID": group_ids(200)[-1], "LOGIN_ORIGIN": provider.other_origin, "PORT": free_port()}
    provider.redirects.append(f"http://localhost:{values['PORT']}/callback")
    section = RECIPES.read_text().split(f"\n## {HEADINGS[vendor]}\n")[1].split("\n## ")[0]
    section = re.sub(r"\b[A-Z_]+\b", lambda word: str(values.get(word[0], word[0])), section)

    setting, gateway, login = section.split("```text\n")[1].split("\n```")[0].splitlines()
    claims = {f"team{number}": claim for number, claim in enumerate(re.findall(r"`(corp:[^`]+)`", section))}
    return Recipe(setting.removeprefix("oidc = "), gateway.split()[2:], login.split()[2:], claims)


def check_the_command(site: Site, recipe: Recipe) -> None:
    answer = json.loads(site.log_in(*recipe.login, "-o", "json").output())
    equal((answer["person"], answer["principals"]), ("corp:sub=u1 (ann@example.com)", list(recipe.claims)), "the login")

    site.expire()
    equal([site.principal("--as", name) for name in recipe.claims], list(recipe.claims), "the principals after a refresh")
    equal(site.provider.count("token_endpoint", grant_type="refresh_token"), 1, "refreshes")

    site.run("logout")
    if "revocation_endpoint" in site.provider.endpoints:
        equal(site.provider.refresh_tokens, {}, "the refresh tokens that are not revoked")

    equal(json.loads(site.log_in("--browser", "-o", "json").output())["principals"], list(recipe.claims), "the login with --browser")
    site.run("logout")


def check_the_console(site: Site, recipe: Recipe, browser: Browser) -> None:
    url = f"http://127.0.0.1:{free_port()}"
    site.provider.redirects.append(f"{url}/")
    gateway = Process([HILLOCK, "gateway", "--listen", url, *recipe.gateway], env=site.env)
    gateway.wait_for("listens on")

    browser.devtools("Network.clearBrowserCookies")
    browser.send("/url", url=f"{url}/")
    shows(browser, "Log in with")
    browser.click(next(text for text in browser.texts("button") if text.startswith("Log in with")))
    shows(browser, "Sign-in")
    browser.fill(login="ann" + ENTER)
    shows(browser, "Log out")

    browser.sees("ann@example.com", ".person")
    browser.press(next(text for text in browser.texts("button") if text.startswith("Principal: ")))
    for name in recipe.claims:
        browser.sees(name, "dialog button")

    has_refresh_token = any(grant.flow == "browser" for grant in site.provider.refresh_tokens.values())
    equal(has_refresh_token, not site.provider.quirks.needs_secret, "whether the console has a refresh token, as with all but Google")
    equal(site.provider.count("authorization_endpoint", prompt="consent"), 0, "requests for a consent page")

    browser.send("/url", url="about:blank")
    gateway.end(signal.SIGTERM)


def each_recipe_logs_in_by_command_and_by_browser(scratch: pathlib.Path) -> None:
    equal(re.findall(r"(?m)^## (.*)", RECIPES.read_text()), list(HEADINGS.values()), "the recipes")
    with Browser(scratch, ("localhost",)) as browser:
        for vendor in HEADINGS:
            (folder := scratch / vendor).mkdir()
            provider = Provider(folder, vendor, tls=True, firewall=True, eddsa=vendor == "keycloak")
            if vendor == "entra":
                provider.users["ann"]["groups"] = group_ids(200)
            recipe = recipe_for(vendor, provider)
            site = Site(folder, provider, recipe.claims, recipe.setting)

            try:
                check_the_command(site, recipe)
                check_the_console(site, recipe, browser)
            except AssertionError as error:
                raise AssertionError(f"{vendor}: {error}") from error
            site.broker.end(signal.SIGTERM)


def the_console_asks_for_consent_only_where_that_gives_a_refresh_token(scratch: pathlib.Path) -> None:
    provider = Provider(scratch, consent="required", has_session=False)
    site = Site(scratch, provider, {"ann": "corp:sub=u1"})
    url = f"http://127.0.0.1:{free_port()}"
    provider.redirects.append(f"{url}/")
    options = "--oidc-issuer", provider.url, "--oidc-client-id", "hillock", "--oidc-scopes", "openid,offline_access"
    Process([HILLOCK, "gateway", "--listen", url, *options], env=site.env).wait_for("listens on")

    with Browser(scratch, ("localhost",)) as browser:
        def start_login() -> None:
            shows(browser, "Log in with")
            browser.click(next(text for text in browser.texts("button") if text.startswith("Log in with")))

        def sign_in() -> str:
            """Returns the prompt that the console has asked for."""
            shows(browser, "Sign-in")
            prompt = next(form for name, form in reversed(provider.requests) if name == "authorization_endpoint").get("prompt", "")
            redeemed = provider.count("token_endpoint")
            browser.fill(login="ann" + ENTER)
            wait_until(lambda: provider.count("token_endpoint") > redeemed, "the code is redeemed")
            return prompt

        def log_out() -> None:
            shows(browser, "Log out")
            browser.click("Log out")

        browser.send("/url", url=f"{url}/")
        start_login()
        equal((sign_in(), sign_in()), ("", "consent"), "the prompts of the first login")
        wait_until(lambda: provider.refresh_tokens, "a refresh token")
        log_out()

        start_login()
        equal(sign_in(), "consent", "the prompt of the next login")
        log_out()

        provider.quirks = dataclasses.replace(provider.quirks, consent="refused")
        start_login()
        shows(browser, "an administrator must approve")
        provider.quirks = dataclasses.replace(provider.quirks, consent="required")
        start_login()
        equal(sign_in(), "", "the prompt after a refusal")
        shows(browser, "Log out")


# ---- the command ----

def a_login_remembers_the_chosen_principal(scratch: pathlib.Path) -> None:
    site = Site(scratch, Provider(scratch, "keycloak"), {"ann": "corp:sub=u1", "ops": "corp:groups=ops", "other": "corp:groups=other"})
    said = site.log_in(*site.client, "--as", "ops").text
    contains(said, "corp:sub=u1 (ann@example.com) is logged in as the principal ops\nhillock: with --as you can also choose: ann\n")
    equal((site.principal(), site.principal("--as", "ann"), site.principal(HILLOCK_PRINCIPAL="ann")), ("ops", "ann", "ann"), "principals")

    contains(site.log_in("--as", "other", status=REFUSED).text, "not one of yours, which are: ann,ops")
    site.log_in()
    equal(site.principal(), "ops", "after a refused choice, and a login that repeats the last one")

    site.log_in(*site.client, HILLOCK_PRINCIPAL="ops")
    equal(site.principal(), "ann", "after a login with all options but --as")


def the_pair_is_sent_only_if_it_is_needed_or_asked_for(scratch: pathlib.Path) -> None:
    provider = Provider(scratch, "okta")
    provider.users |= {"bob": {"sub": "u2", "groups": ["ops"]}, "eve": {"sub": "u3", "groups": ["guests"]}}
    site = Site(scratch, provider, {"ann": "corp:sub=u1", "ops": "corp:groups=ops"})
    options = *site.client, "--scopes", "openid,groups,offline_access"

    site.log_in(*options)
    equal(("~" in site.saved("token").read_text(), provider.count("userinfo_endpoint")), (False, 0), "the pair, and requests for claims")

    site.log_in(*options, user="bob")
    site.expire()
    equal(site.principal(), "ops", "the principal after a refresh")
    equal(site.saved("token").read_text().strip().split("~")[1], list(provider.access_tokens)[-1], "the saved access token")

    said = site.log_in(*options, user="eve", status=REFUSED).text
    equal(("claims with other values: sub, groups" in said, "missing claims" in said), (True, False), said)

    site.log_in(*options, "--userinfo")
    site.log_in()
    equal(site.principal("--as", "ops"), "ops", "a principal that only the userinfo endpoint gives")


def a_pair_is_refreshed_before_its_access_token_ends(scratch: pathlib.Path) -> None:
    provider = Provider(scratch, "okta")
    provider.access_life = 1
    site = Site(scratch, provider, {"ann": "corp:sub=u1"})

    for options, is_refreshed in ((), False), (("--userinfo",), True):
        site.log_in(*site.client, *options)
        site.run("queue", "ls")
        equal(provider.count("token_endpoint", grant_type="refresh_token") > 0, is_refreshed, f"a refresh after a login with {options}")


def the_client_secret_is_saved_for_its_client_only(scratch: pathlib.Path) -> None:
    provider = Provider(scratch, "google")
    site = Site(scratch, provider, {"ann": "corp:sub=u1"})
    file = provider.secret_files[provider.quirks.device_client]
    site.log_in(*site.client, "--client-secret-file", file)
    equal({path.stat().st_mode & 0o777 for path in site.saved("json").parent.iterdir()}, {0o600}, "the modes")

    file.unlink()
    site.run("logout")
    site.log_in()
    contains(site.log_in(*site.client, status=REFUSED).text, "client_secret is missing")
    contains(site.run("login", "--scopes", "openid,offline_access", status=REFUSED), "invalid_scope")

    for content in "\n", "two words", '{"installed":{"client_secret":"a"}}', "x" * 1025, "a\0b":
        file.write_text(content)
        contains(site.run("login", "--client-secret-file", file, status=1), "--client-secret-file")


def the_client_secret_goes_by_the_method_that_the_provider_accepts(scratch: pathlib.Path) -> None:
    basic, post = "client_secret_basic", "client_secret_post"
    provider = Provider(scratch, needs_secret=True)
    site = Site(scratch, provider, {"ann": "corp:sub=u1"})
    file = provider.secret_files["hillock"]
    provider.secrets["hillock"] = "a:b+c%20/-~"
    file.write_text(provider.secrets["hillock"])

    def check_methods(first: str, accepted: str) -> None:
        equal((provider.methods[0], set(provider.methods[1:])), (first, {accepted}), f"the methods with {provider.quirks}")
        provider.methods.clear()

    for listed, accepted, first in (((basic,), basic, basic), ((post,), post, post), ((), basic, basic), ((), post, basic),
                                    ((basic, post), basic, post)):
        provider.quirks = dataclasses.replace(provider.quirks, listed_methods=listed, secret_method=accepted)
        site.log_in(*site.client, "--client-secret-file", file, *(["--browser"] if listed else []))
        site.expire()
        site.run("queue", "ls")
        site.run("logout")
        equal(provider.refresh_tokens, {}, "the refresh tokens that are not revoked")
        check_methods(first, accepted)

        gateway = Gateway(site.broker.url, "--oidc-issuer", provider.url, "--oidc-client-id", "hillock", "--oidc-client-secret-file", file)
        tokens = gateway.ask("POST", "/console/token", {"grant_type": "refresh_token", "refresh_token": provider.tokens()["refresh_token"]})
        gateway.ask("POST", "/console/token", {"revoke": tokens.json["refresh_token"]})
        gateway.stop()
        check_methods(first, accepted)

    provider.quirks = dataclasses.replace(provider.quirks, listed_methods=(), secret_method="")
    file.write_text("mistyped")
    contains(site.run("login", *site.client, "--client-secret-file", file, status=REFUSED), "wrong client secret")
    equal(provider.methods, [basic, post], "the methods with a wrong secret")


def a_company_ca_comes_from_the_environment(scratch: pathlib.Path) -> None:
    site = Site(scratch, Provider(scratch, tls=True), {"ann": "corp:sub=u1"})
    del site.env["SSL_CERT_FILE"]
    contains(site.run("login", *site.client, status=UNAVAILABLE), "certificate")

    (folder := scratch / "cas").mkdir()
    (folder / "ca.pem").write_bytes(site.provider.ca.read_bytes())
    subprocess.run(["openssl", "rehash", folder], check=True)
    site.log_in(*site.client, SSL_CERT_DIR=f"{scratch}/none:{folder}")


def too_many_groups_are_named_as_the_cause(scratch: pathlib.Path) -> None:
    provider = Provider(scratch, "keycloak")
    site = Site(scratch, provider, {"ann": "corp:sub=u1"})
    site.log_in(*site.client)

    provider.users["ann"]["groups"] = group_ids(300)
    contains(site.log_in(status=REFUSED).text, "the limit is 15360; let the provider send fewer groups")
    site.expire()
    contains(site.run("queue", "ls", status=REFUSED), "let the provider send fewer groups")

    provider.users["ann"]["groups"] = []
    equal(site.principal(), "ann", "the principal after the next refresh, which needs the rotated refresh token")


def a_refresh_without_an_id_token_is_named_as_the_cause(scratch: pathlib.Path) -> None:
    site = Site(scratch, Provider(scratch), {"ann": "corp:sub=u1"})
    site.log_in(*site.client)
    for grant in site.provider.refresh_tokens.values():
        grant.request["scope"] = "offline_access"

    site.expire()
    contains(site.run("queue", "ls", status=REFUSED), "the provider gives no ID token for a refresh token")


def a_running_command_keeps_its_connection_over_expiries(scratch: pathlib.Path) -> None:
    site = Site(scratch, Provider(scratch, "okta", life=10), {"ann": "corp:sub=u1", "ops": "corp:groups=ops"})
    site.log_in(*site.client, "--scopes", "openid,groups,offline_access", "--as", "ops")
    Process([HILLOCK, "work", "job", "--exec", "echo done"], env=site.env)

    def outcomes(action: str) -> list[str]:
        return [line["outcome"] for line in site.audit(action) if line["who"] == "ops"]

    wait_until(lambda: len(outcomes("renew")) >= 3, "three renewals", pause_s=0.2)
    equal((set(outcomes("renew")), outcomes("login")), ({"ok"}, ["ok", "ok"]), "the renewals, and the logins of the two commands")


def running_commands_outlast_an_outage_of_the_token_endpoint(scratch: pathlib.Path) -> None:
    provider = Provider(scratch, life=5)
    site = Site(scratch, provider, {"ann": "corp:sub=u1"})
    site.log_in(*site.client)
    worker = Process([HILLOCK, "work", "job", "--exec", "echo done"], env=site.env)
    subscriber = Process([HILLOCK, "subscribe", "news"], env=site.env)
    waiter = Process([HILLOCK, "submit", "unserved", "--wait"], env=site.env)
    subscriber.wait_for("subscribed to")

    provider.down_endpoints.add("token_endpoint")
    equal(waiter.end(), UNAVAILABLE, f"the end of a command that waits for a task: {waiter.text}")
    late = Process([HILLOCK, "work", "late", "--exec", "echo done"], env=site.env)

    # A command with a token file gives up, which shows that the time for a final refusal is over.
    (copy := scratch / "copy").write_text(provider.token(life=3))
    control = Process([HILLOCK, "subscribe", "news", "--token-file", copy], env=site.env)
    equal(control.end(), REFUSED, control.text)
    equal([one.process.poll() for one in (worker, subscriber, late)], [None] * 3, f"exit codes: {worker.text}{late.text}")

    provider.down_endpoints.clear()
    for kind in "job", "late":
        contains(site.run("submit", kind, "--wait", "-o", "raw"), "done")

    del provider.users["ann"]
    equal(worker.end(), REFUSED, "the end of a worker whose login the provider refuses")


def a_login_of_the_last_release_goes_on(scratch: pathlib.Path) -> None:
    site = Site(scratch, Provider(scratch), {"ann": "corp:sub=u1"})
    site.hillock = release("0.4.0") / "bin/hillock"
    site.log_in(*site.client)

    site.hillock = HILLOCK
    site.expire()
    equal((site.principal(), site.provider.count("token_endpoint", grant_type="refresh_token")), ("ann", 1), "the principal, and refreshes")
    site.log_in()


def a_secret_and_an_address_of_version_0_5_keep_working(scratch: pathlib.Path) -> None:
    provider = Provider(scratch, needs_secret=True, secret_method="client_secret_post")
    claims = {"staff": "corp:email=*@example.com", "ann": "corp:email=Ann@Example.com", "bob": "corp:email=BOB@example.com"}
    site = Site(scratch, provider, claims, hillockd=release("0.5.0") / "sbin/hillockd")
    site.hillock = release("0.5.0") / "bin/hillock"
    site.run("principal", "set", "bob", "--disable", HILLOCK_TOKEN=ROOT_TOKEN)
    site.log_in(*site.client, "--client-secret-file", provider.secret_files["hillock"])
    equal(site.principal(), "staff", "the principal at the old broker")

    site.broker.end(signal.SIGTERM)
    site.broker = Broker(scratch / "data", port=site.broker.port, oidc=provider.setting)
    site.hillock = HILLOCK
    site.expire()
    equal((site.principal(), set(provider.methods)), ("ann", {"client_secret_post"}), "the principal, and the methods")
    contains(site.log_in(user="bob", status=REFUSED).text, "its best match, bob, is disabled")


def a_broker_of_the_last_release_gives_its_own_refusal(scratch: pathlib.Path) -> None:
    provider = Provider(scratch)
    site = Site(scratch, provider, {"ann": "corp:sub=u1", "ops": "corp:email=ann@example.com"}, hillockd=release("0.4.0") / "sbin/hillockd")
    site.log_in(*site.client)
    contains(site.log_in(*site.client, "--as", "ops", status=REFUSED).text, "cannot act as ops")

    for size in 43, 2900, 5000:  # the pair fits, is over the limit of a token, or is over that of a handshake
        provider.quirks = dataclasses.replace(provider.quirks, access_token_bytes=size)
        contains(site.log_in(user="bob", status=REFUSED).text, "no enabled principal has a claim of corp:sub=u2")
        contains(site.log_in("--userinfo", status=REFUSED).text, "--userinfo needs a broker of version 0.5.0")


if __name__ == "__main__":
    main([each_recipe_logs_in_by_command_and_by_browser, the_console_asks_for_consent_only_where_that_gives_a_refresh_token,
          a_login_remembers_the_chosen_principal,
          the_pair_is_sent_only_if_it_is_needed_or_asked_for, a_pair_is_refreshed_before_its_access_token_ends,
          the_client_secret_is_saved_for_its_client_only, a_company_ca_comes_from_the_environment,
          the_client_secret_goes_by_the_method_that_the_provider_accepts, too_many_groups_are_named_as_the_cause,
          a_refresh_without_an_id_token_is_named_as_the_cause,
          a_running_command_keeps_its_connection_over_expiries, running_commands_outlast_an_outage_of_the_token_endpoint,
          a_login_of_the_last_release_goes_on, a_secret_and_an_address_of_version_0_5_keep_working,
          a_broker_of_the_last_release_gives_its_own_refusal])
