"""The console's login in a browser: its renewal, and the choice of a namespace and a principal. The providers are imitations.

Pictures go to BUILD_DIR/console. Usage: run.py long_console_login BUILD_DIR [TEST...]"""

import contextlib
import pathlib
import threading
import time
from collections.abc import Iterator
from unittest import mock

from broker import BUILD, Process, contains, equal, main, wait_until
from browser import ENTER, Browser
from gateway import Gateway
from long_single_sign_on import shows, submit
from long_upgrade import release
from scenarios_gateway_guard import WHO
from scenarios_gateway_provider import Company

WITH_GROUPS = "--oidc-scopes", "openid,email,groups"
TYPED = "document.querySelector('[name=name]').value"
LASTS_LONG = "JSON.parse(localStorage[`hillock login ${location.origin}/`]).renewAt > Date.now() + 60000"
NO_TIMEOUTS = "void (AbortSignal.timeout = () => undefined)"  # for a request that the test holds back
HOLD_RENEWAL = """void (real => { window.fetch = async (address, how) => {
    if (!String(how?.body).includes('"renew":true')) return real(address, how);
    await new Promise(go => { window.release = go; });
    return real(address, how).finally(() => { window.isRenewed = true; });
}; })(window.fetch)"""
HOLD_CHANGE = HOLD_RENEWAL.replace('"renew":true', '"principal":"ops"')
HOLD_END_OF_LOGOUT = """void (real => { window.fetch = async (address, how) => {
    const answer = await real(address, how);
    if (how?.method === 'DELETE' && !window.endLogout) await new Promise(go => { window.endLogout = go; });
    return answer;
}; })(window.fetch)"""
HOLD_NEW_TOKENS = """void (real => { window.fetch = async (address, how) => {
    if (!String(how?.body).includes('grant_type=refresh_token')) return real(address, how);
    const text = await (await real(address, how)).text();
    await new Promise(go => { window.release = go; });
    return new Response(text);
}; })(window.fetch)"""


def sign_in(browser: Browser) -> None:
    shows(browser, "Sign-in")
    browser.fill(login="ann" + ENTER)


def log_in(browser: Browser, company: Company, url: str) -> None:
    browser.send("/url", url=url)
    submit(browser, "Log in with " + company.provider.origin.split("//")[1])
    sign_in(browser)


def sign_in_at_popup(browser: Browser) -> None:
    page = browser.send("/window", "GET")
    wait_until(lambda: len(browser.send("/window/handles", "GET")) == 2, "the popup")
    browser.send("/window", handle=next(handle for handle in browser.send("/window/handles", "GET") if handle != page))
    shows(browser, "Sign-in")
    browser.fill(login="ann")
    browser.value("void setTimeout(() => document.forms[0].submit(), 100)")  # the driver fails if the window closes during a command
    browser.send("/window", handle=page)
    wait_until(lambda: browser.send("/window/handles", "GET") == [page], "the popup closes itself")


def pictures(browser: Browser, name: str) -> None:
    browser.check_accessible(name)
    browser.picture(BUILD / f"console/{name}.png")
    browser.resize(375, 700)
    assert browser.value("document.documentElement.scrollWidth <= innerWidth"), f"{name} is wider than a phone"
    browser.picture(BUILD / f"console/{name}-phone.png")
    browser.resize(1280, 800)


def choose(browser: Browser, picker: str, name: str) -> None:
    browser.press(picker)
    browser.sees(name, ".choices button")
    browser.press(name)


def begin_form(browser: Browser) -> None:
    browser.press("New queue…")
    browser.fill(name="half")
    browser.value("window.mark = 1")


def finish_form(browser: Browser) -> None:
    equal(browser.value(f"[window.mark, {TYPED}]"), [1, "half"], "the page and its form")
    browser.fill(name="half-filled" + ENTER)
    browser.until("!document.querySelector('dialog')")


@contextlib.contextmanager
def logged_in_as_dev(scratch: pathlib.Path, life: int = 6) -> Iterator[tuple[Company, Gateway, Browser]]:
    company = Company(scratch, "keycloak", life=life)
    gateway = company.gateway()
    with Browser(scratch, ("localhost",)) as browser:
        log_in(browser, company, f"{gateway.url}/#/queues")
        shows(browser, "Principal: dev")
        yield company, gateway, browser


@contextlib.contextmanager
def renewal_under_way(company: Company) -> Iterator[None]:
    """Waits for the next renewal, which the provider answers only after the block."""
    asked, may_answer = threading.Event(), threading.Event()
    route = company.provider.route

    def route_late(name, form, headers):
        if "refresh_token" in form:
            asked.set()
            may_answer.wait()
        return route(name, form, headers)

    with mock.patch.object(company.provider, "route", route_late):
        try:
            wait_until(asked.is_set, "a renewal")
            yield
        finally:
            may_answer.set()


def a_form_and_the_choices_outlast_expiries_in_two_tabs(scratch: pathlib.Path) -> None:
    company = Company(scratch, "keycloak", life=6)
    gateway, provider = company.gateway(), company.provider
    company.broker.run("queue", "create", "salaries", "--namespace", "payroll", *company.root)
    with Browser(scratch, ("localhost",)) as browser:
        log_in(browser, company, f"{gateway.url}/#/queues")
        shows(browser, "Namespace: default")
        equal(browser.texts(".person"), ["ann@example.com"], "the person")
        browser.press("Namespace: default")
        browser.fill(vnet="payroll" + ENTER)
        browser.sees("dev has no access to this namespace", "dialog")
        assert "payroll" not in browser.texts(".choices button")
        browser.press("Close")

        choose(browser, "Principal: dev", "ops")
        browser.sees("Principal: ops")
        choose(browser, "Namespace: default", "payroll")
        browser.sees("salaries", "tbody")
        browser.press("Namespace: payroll")
        browser.sees("default", ".choices")
        pictures(browser, "pick-namespace")
        browser.send("/refresh")
        shows(browser, "salaries")
        browser.sees("Principal: ops")
        pictures(browser, "header")

        first = browser.send("/window", "GET")
        begin_form(browser)
        second = browser.send("/window/new", type="window")["handle"]
        browser.send("/window", handle=second)
        browser.open(f"{gateway.url}/#/queues")
        browser.value("window.mark = 2")
        renewals = provider.count("token_endpoint", grant_type="refresh_token")
        wait_until(lambda: provider.count("token_endpoint", grant_type="refresh_token") >= renewals + 3, "three renewals")

        browser.send("/window", handle=first)
        finish_form(browser)
        company.broker.run("queue", "show", "half-filled", "--namespace", "payroll", *company.root)
        spent = [form["refresh_token"] for _, form in provider.requests if "refresh_token" in form]
        equal(len(spent), len(set(spent)), "refresh tokens that were used, and different ones")
        stored = browser.value("JSON.stringify(localStorage)")
        assert "eyJ" not in stored and not any(token in stored for token in provider.refresh_tokens), stored

        # The tab that has logged in goes, and the other one renews.
        browser.send("/window", "DELETE")
        browser.send("/window", handle=second)
        wait_until(lambda: provider.count("token_endpoint", grant_type="refresh_token") >= len(spent) + 2, "renewals by the other tab")
        browser.sees("Principal: ops")
        equal((browser.value("window.mark"), provider.count("authorization_endpoint", prompt="none")), (2, 0), "reloads")

        provider.life = 600  # a renewal during the logout would cause a second revocation
        browser.until(LASTS_LONG)
        browser.press("Log out")
        browser.sees("Log in", "h1")
        equal(browser.value("[sessionStorage.length, localStorage.length]"), [0, 0], "what is stored after the logout")
        wait_until(lambda: provider.count("revocation_endpoint") == 1, "the revocation of the refresh token")
        revoked = next(form["token"] for name, form in provider.requests if name == "revocation_endpoint")
        assert revoked not in spent, "an old refresh token was revoked instead of the current one"
    equal({(line["who"], line["person"]) for line in company.audit() if line["what"] == "queue create" and "half" in str(line)},
          {("ops", "corp:sub=u1 (ann@example.com)")}, "who has sent the form")


def a_change_of_the_principal_waits_for_a_renewal(scratch: pathlib.Path) -> None:
    """Both tabs choose, so that the choice meets a renewal by its own tab and one by another tab."""
    with logged_in_as_dev(scratch) as (company, gateway, browser):
        provider = company.provider
        tabs = [browser.send("/window", "GET"), browser.send("/window/new", type="window")["handle"]]
        for tab in tabs:
            browser.send("/window", handle=tab)
            browser.open(f"{gateway.url}/#/queues")
            browser.press("Principal: dev")
            browser.sees("ops", ".choices button")
            browser.value(NO_TIMEOUTS)

        with renewal_under_way(company):
            for tab in tabs:
                browser.send("/window", handle=tab)
                browser.press("ops")

        renewals = provider.count("token_endpoint", grant_type="refresh_token")
        wait_until(lambda: provider.count("token_endpoint", grant_type="refresh_token") >= renewals + 2, "two more renewals")
        for tab in tabs:
            browser.send("/window", handle=tab)
            browser.until("!document.querySelector('dialog')")
            browser.sees("Principal: ops")

    spent = [form["refresh_token"] for _, form in provider.requests if "refresh_token" in form]
    equal(len(spent), len(set(spent)), "refresh tokens that were used, and different ones")


def a_renewal_does_not_undo_a_change_of_the_principal(scratch: pathlib.Path) -> None:
    with logged_in_as_dev(scratch) as (company, _, browser):
        browser.press("Principal: dev")
        browser.value(NO_TIMEOUTS)
        with renewal_under_way(company):
            company.provider.life = 600
            browser.value(HOLD_RENEWAL)

        browser.until("Boolean(window.release)")
        browser.press("ops")
        time.sleep(1)  # so that a change that does not wait can overtake the renewal
        browser.value("release()")
        browser.until("window.isRenewed && !document.querySelector('dialog')")
        browser.send("/refresh")
        shows(browser, "Principal: ops")


def a_change_of_the_principal_says_that_the_renewal_was_refused(scratch: pathlib.Path) -> None:
    with logged_in_as_dev(scratch) as (company, _, browser):
        browser.press("Principal: dev")
        browser.value(NO_TIMEOUTS)
        with renewal_under_way(company):
            company.provider.refresh_tokens.clear()
            browser.press("ops")
        browser.sees("The login could not be renewed", "dialog")


def a_logout_outlasts_a_renewal_that_hangs(scratch: pathlib.Path) -> None:
    """The renewal sets its cookie after the gateway has ended the login, and before the page has heard of that."""
    with logged_in_as_dev(scratch) as (company, _, browser):
        browser.value(NO_TIMEOUTS)
        with renewal_under_way(company):
            company.provider.life = 600  # the new token must not expire while it is held
            browser.value(HOLD_RENEWAL)

        browser.until("Boolean(window.release)")
        browser.value(HOLD_END_OF_LOGOUT)
        browser.press("Log out")
        browser.until("Boolean(window.endLogout)")
        equal(browser.value("[sessionStorage.length, localStorage.length]"), [0, 0], "what is stored during the logout")
        wait_until(lambda: company.provider.count("revocation_endpoint") == 1, "the revocation of the refresh token")

        browser.value("release()")
        browser.until("window.isRenewed && (await navigator.locks.query()).held.length === 0")
        browser.value("endLogout()")
        browser.sees("Log in", "h1")
        browser.send("/refresh")
        shows(browser, "Log in with")


def a_logout_outlasts_a_change_of_the_principal_that_hangs(scratch: pathlib.Path) -> None:
    with logged_in_as_dev(scratch, life=600) as (_, gateway, browser):
        first = browser.send("/window", "GET")
        browser.value(NO_TIMEOUTS)
        browser.value(HOLD_CHANGE)
        choose(browser, "Principal: dev", "ops")
        browser.until("Boolean(window.release)")

        browser.send("/window", handle=browser.send("/window/new", type="window")["handle"])
        browser.open(f"{gateway.url}/#/queues")
        browser.value(NO_TIMEOUTS)  # a logout that waits for the other tab then never ends
        browser.press("Log out")
        browser.sees("Log in", "h1")

        browser.send("/window", handle=first)
        browser.until("localStorage.length === 0")
        browser.value("release()")
        browser.until("window.isRenewed && (await navigator.locks.query()).held.length === 0")
        browser.send("/refresh")
        shows(browser, "Log in with")


def tokens_that_arrive_after_a_logout_are_revoked(scratch: pathlib.Path) -> None:
    with logged_in_as_dev(scratch) as (company, _, browser):
        provider = company.provider
        browser.value(HOLD_NEW_TOKENS)
        browser.until("Boolean(window.release)")
        browser.press("Log out")
        browser.sees("Log in", "h1")
        wait_until(lambda: provider.count("revocation_endpoint") == 1, "the revocation of the spent refresh token")
        [newest] = provider.refresh_tokens

        browser.value("release()")
        wait_until(lambda: provider.count("revocation_endpoint", token=newest) == 1, "the revocation of the new refresh token")
        equal(browser.value("[sessionStorage.length, localStorage.length]"), [0, 0], "what is stored after the logout")


def without_a_refresh_token_a_popup_renews(scratch: pathlib.Path) -> None:
    company = Company(scratch, "dex", life=7)
    gateway = company.gateway(*WITH_GROUPS)
    with Browser(scratch, ("localhost",)) as browser:
        log_in(browser, company, f"{gateway.url}/#/queues")
        shows(browser, "No queues yet")
        begin_form(browser)
        browser.sees("Your login ends soon", "dialog")
        browser.sees("Your login has ended", "dialog")
        pictures(browser, "login-ended")
        company.provider.life = 600
        browser.click("Stay logged in")
        sign_in_at_popup(browser)
        browser.until("!document.querySelector('.renewal')")
        finish_form(browser)

        # After a reload the tab has no token, so it needs the provider for another principal.
        browser.open(f"{gateway.url}/?vnet=default#/queues")
        equal(browser.value("sessionStorage.length"), 0, "what the tab has stored")
        browser.press("Principal: dev")
        pictures(browser, "pick-principal")
        browser.click("ops")
        sign_in_at_popup(browser)
        browser.sees("Principal: ops")


def a_link_to_the_namespace_of_another_principal_offers_that_one(scratch: pathlib.Path) -> None:
    """Okta has the groups only at its userinfo endpoint, so each of these logins needs the pair of tokens."""
    company = Company(scratch, "okta")
    gateway = company.gateway(*WITH_GROUPS)
    with Browser(scratch, ("localhost",)) as browser:
        log_in(browser, company, f"{gateway.url}/?vnet=payroll#/queues")
        shows(browser, "Log in as ops")
        pictures(browser, "login-choice")
        browser.press("Log in as ops")
        browser.sees("Namespace: payroll")
        choose(browser, "Principal: ops", "dev")
        browser.sees("Principal: dev")
        browser.sees("Namespace: default")


def the_gateway_adds_the_client_secret(scratch: pathlib.Path) -> None:
    company = Company(scratch, "google", life=6, groups="always", refresh_without_scope=("browser",))
    provider = company.provider
    gateway = company.gateway("--oidc-client-secret-file", str(provider.secret_files[provider.quirks.browser_client]), "--oidc-userinfo")
    with Browser(scratch, ("localhost",)) as browser:
        log_in(browser, company, f"{gateway.url}/#/try")
        shows(browser, "Submit the task")
        browser.fill(type="half")
        assert provider.count("userinfo_endpoint") > 0, "the pair is sent although the ID token would do"
        wait_until(lambda: provider.count("token_endpoint", grant_type="refresh_token") >= 2, "two renewals")

        provider.refresh_tokens.clear()
        browser.sees("Your login has ended")
        browser.sees("invalid_grant", ".renewal")
        equal(browser.value("document.querySelector('[name=type]').value"), "half", "the form")
        pictures(browser, "login-refused-renewal")


def an_older_broker_refuses_a_long_token_at_once_or_ignores_it(scratch: pathlib.Path) -> None:
    broker = Process([release("0.4.0") / "sbin/hillockd", "--data", scratch / "data", "--listen", "tcp://127.0.0.1:0"])
    gateway, token = Gateway(broker.wait_for(r"(tcp://127\.0\.0\.1:\d+)\n")[1], "--open"), f"eyJ{'a' * 9000}.b.c"
    for path in WHO, "/v1/acl":  # as from a single sign-on proxy
        gateway.ask("GET", path, token=token)
    contains(gateway.ask("POST", WHO, {"token": token}, 401).json["error"]["text"], "too long for this broker")
    gateway.stop()


if __name__ == "__main__":
    main([a_form_and_the_choices_outlast_expiries_in_two_tabs, a_change_of_the_principal_waits_for_a_renewal,
          a_renewal_does_not_undo_a_change_of_the_principal, a_change_of_the_principal_says_that_the_renewal_was_refused,
          a_logout_outlasts_a_renewal_that_hangs, a_logout_outlasts_a_change_of_the_principal_that_hangs,
          tokens_that_arrive_after_a_logout_are_revoked, without_a_refresh_token_a_popup_renews,
          a_link_to_the_namespace_of_another_principal_offers_that_one, the_gateway_adds_the_client_secret,
          an_older_broker_refuses_a_long_token_at_once_or_ignores_it])
