"""The browser flow of `hillock login`. The tests act as the browser. Usage: run.py long_browser_login BUILD_DIR [TEST...]"""

import dataclasses
import http.client
import pathlib
import signal
import socket
import urllib.parse

from broker import HILLOCK, WAIT_S, Process, contains, equal, main, wait_until
from long_vendors import REFUSED, UNAVAILABLE, Site
from ports import free_port
from vendors import Provider

ANN = {"ann": "corp:sub=u1"}


def begin(site: Site, *options: str, **env: str) -> tuple[Process, str]:
    """Returns the command and its link."""
    login = Process([HILLOCK, "login", *site.client, "--browser", *options], env=site.env | env)
    return login, login.wait_for(r"open (http\S+) in a browser")[1]


def query_of(url: str) -> dict[str, str]:
    return dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(url).query))


def visit(url: str, **headers: str) -> tuple[int, str]:
    """Returns the status, and the target of a redirect or else the page."""
    parts = urllib.parse.urlsplit(url)
    connection = http.client.HTTPConnection(parts.netloc, timeout=WAIT_S)
    connection.request("GET", f"{parts.path or '/'}?{parts.query}", headers=headers)
    answer = connection.getresponse()
    return answer.status, answer.getheader("Location") or answer.read().decode()


def it_is_the_default_only_without_a_device_flow(scratch: pathlib.Path) -> None:
    provider = Provider(scratch)
    site = Site(scratch, provider, ANN)
    contains(site.log_in(*site.client).text, "confirm the code")
    contains(site.log_in("--browser").text, "in a browser")
    contains(site.log_in().text, "in a browser")
    contains(site.log_in(*site.client).text, "confirm the code")

    provider.down_endpoints.add("device_authorization_endpoint")
    contains(site.run("login", status=UNAVAILABLE), "add --browser")

    del provider.endpoints["device_authorization_endpoint"]
    contains(site.log_in(*site.client).text, "in a browser")
    site.expire()
    equal(site.principal(), "ann", "the principal after a refresh")

    del provider.endpoints["authorization_endpoint"]
    contains(site.run("login", status=REFUSED), "offers neither")


def the_browser_gets_the_link_as_one_argument(scratch: pathlib.Path) -> None:
    provider = Provider(scratch)
    site = Site(scratch, provider, ANN)
    provider.endpoints["authorization_endpoint"] += "?policy=$(a);'b'*"
    opener = scratch / "xdg-open"
    opener.write_text(f'#!/bin/sh\necho "$#" "$@" > {scratch}/opened.new; mv {scratch}/opened.new {scratch}/opened\n')
    opener.chmod(0o755)

    for env, before in (({"BROWSER": f"{opener} --new"}, "2 --new"),
                        ({"BROWSER": "", "DISPLAY": "none", "PATH": f"{scratch}:{site.env['PATH']}"}, "1")):
        login, link = begin(site, **env)
        wait_until((scratch / "opened").exists, "the browser starts")
        equal(((scratch / "opened").read_text(), query_of(link)["policy"]), (f"{before} {link}\n", "$(a);'b'*"), "the link")
        (scratch / "opened").unlink()
        equal((login.end(signal.SIGINT), (scratch / "home").exists()), (-signal.SIGINT, False), "Ctrl-C, and whether anything is saved")


def other_requests_neither_end_nor_delay_the_login(scratch: pathlib.Path) -> None:
    site = Site(scratch, Provider(scratch), ANN)
    login, link = begin(site, BROWSER=str(scratch / "missing"))
    redirect = query_of(link)["redirect_uri"]
    address = "127.0.0.1", urllib.parse.urlsplit(redirect).port

    idle = [socket.create_connection(address) for _ in range(40)]
    idle[-1].sendall(b"GET /callback?state=")
    idle[-2].sendall(b"\x16\x03\0\xff\r\n\r\n")
    idle[-3].close()
    for query in "", "code=a", "code=a&state=other", "error=access_denied&state=", "%&%f=%ff%00&=&state":
        equal(visit(f"{redirect}?{query}")[0], 400, f"the status for {query}")
    equal(visit(f"{redirect}/favicon.ico?state={query_of(link)['state']}")[0], 404, "the status for another path")
    equal(site.provider.count("token_endpoint"), 0, "requests for tokens")

    contains(visit(site.provider.sign_in(link), Cookie="a" * 40000)[1], "has confirmed your login")
    equal((login.end(), site.principal()), (0, "ann"), login.text)


def a_wrong_answer_is_refused_with_its_cause(scratch: pathlib.Path) -> None:
    provider = Provider(scratch)
    site = Site(scratch, provider, ANN)
    for query, status, cause in (("error=access_denied&error_description=no+%1B[2J<b>", REFUSED, "access_denied: no ?[2J<b>"),
                                 ("error=temporarily_unavailable", UNAVAILABLE, "temporarily_unavailable"),
                                 ("code=a&iss=https://other.example", REFUSED, "another issuer"), ("", REFUSED, "without a code"),
                                 ("code=unknown", REFUSED, "invalid_grant")):
        login, link = begin(site)
        asked = query_of(link)
        page = visit(f"{asked['redirect_uri']}?state={asked['state']}&{query}")[1]
        equal((page, login.end(), cause in login.text), ("The login has failed. The terminal shows the cause.\n", status, True), login.text)

    for name, cause in ("nonce", "its nonce differs"), ("code_challenge", "PKCE verification failed"):
        login, link = begin(site)
        visit(provider.sign_in(link.replace(f"&{name}=", f"&{name}=other")))
        equal((login.end(), cause in login.text), (REFUSED, True), login.text)

    contains(site.run("login", *site.client, "--browser", "--timeout", "100ms", status=UNAVAILABLE), "did not return in time")
    provider.endpoints["authorization_endpoint"] = "file:///login"
    contains(site.run("login", *site.client, "--browser", status=REFUSED), "is not an https:// URL")
    equal((scratch / "home").exists(), False, "whether anything is saved")


def the_redirect_uri_can_be_chosen(scratch: pathlib.Path) -> None:
    provider = Provider(scratch, "cognito")
    site = Site(scratch, provider, ANN)
    port = free_port()
    provider.redirects += [f"http://localhost:{port}"]
    site.log_in(*site.client, "--redirect-uri", provider.redirects[0])
    site.log_in()

    with socket.create_server(("127.0.0.1", port)):
        contains(site.run("login", status=REFUSED), f"cannot listen on http://localhost:{port}: Address already in use")
    for wrong in ("https://localhost/", "http://0.0.0.0/", "http://localhost.example/", "http://localhost:/", "http://localhost:65536/",
                  "http://localhost:1@example.com/", "http://localhost/?a", "http://localhost/#a", "http://localhost/" + "a" * 300):
        contains(site.run("login", "--redirect-uri", wrong, status=1), "expected http://HOST")


def consent_is_asked_for_only_without_a_refresh_token(scratch: pathlib.Path) -> None:
    provider = Provider(scratch)
    site = Site(scratch, provider, ANN)
    site.log_in(*site.client, "--browser")
    equal(provider.count("authorization_endpoint", prompt="consent"), 0, "requests for a consent page")

    for second_answer, has_refresh_token in ("required", True), ("refused", False):
        provider.quirks = dataclasses.replace(provider.quirks, consent="required")
        login, link = begin(site)
        status, link = visit(provider.sign_in(link))
        equal((status, query_of(link)["prompt"]), (303, "consent"), "the second attempt")

        provider.quirks = dataclasses.replace(provider.quirks, consent=second_answer)
        visit(provider.sign_in(link))
        equal((login.end(), "refresh_token" in site.saved("json").read_text()), (0, has_refresh_token), login.text)


def a_refused_offline_scope_is_dropped_unless_the_user_chose_it(scratch: pathlib.Path) -> None:
    provider = Provider(scratch)
    site = Site(scratch, provider, ANN)

    def refuse_scopes(link: str) -> tuple[int, str]:
        asked = query_of(link)
        return visit(f"{asked['redirect_uri']}?state={asked['state']}&error=invalid_scope")

    login, link = begin(site, "--scopes", "openid,offline_access")
    equal((refuse_scopes(link)[0], login.end()), (200, REFUSED), login.text)
    contains(login.text, "--scopes")

    login, link = begin(site)
    status, link = refuse_scopes(link)
    equal((status, refuse_scopes(link)[0], login.end()), (303, 200, REFUSED), login.text)
    contains(login.text, "--scopes")

    login, link = begin(site)
    link = refuse_scopes(link)[1]
    equal(query_of(link)["scope"], "openid email", "the second attempt")
    contains(visit(provider.sign_in(link))[1], "has confirmed your login")
    equal((login.end(), site.principal()), (0, "ann"), login.text)


main([it_is_the_default_only_without_a_device_flow, the_browser_gets_the_link_as_one_argument,
      other_requests_neither_end_nor_delay_the_login, a_wrong_answer_is_refused_with_its_cause, the_redirect_uri_can_be_chosen,
      consent_is_asked_for_only_without_a_refresh_token, a_refused_offline_scope_is_dropped_unless_the_user_chose_it])
