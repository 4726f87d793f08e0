"""Uses the console through its Service and oauth2-proxy, in place of a browser and an Ingress."""

import secrets
import urllib.parse

import network
from control_plane import items, put_secret
from harness import require, say, wait
from installation import Installation
from services import identity

HOST = "outbox.example.com"


class Browser:
    def __init__(self) -> None:
        [service] = items("endpointslices", "discovery.k8s.io/v1")
        [endpoint], [port] = service["endpoints"], service["ports"]
        self.address, self.port = endpoint["addresses"][0], port["port"]
        self.cookies: dict[str, str] = {}

    def open(self, path: str, form: dict[str, str] | None = None) -> network.Response:
        headers = {"Host": HOST, "Cookie": "; ".join(map("=".join, self.cookies.items()))}
        if form:
            headers |= {"Origin": f"https://{HOST}", "Content-Type": "application/x-www-form-urlencoded"}
        url = f"http://{self.address}:{self.port}{path}"
        response = network.request("POST" if form else "GET", url, headers, form and urllib.parse.urlencode(form))
        for cookie in response.headers.get_all("Set-Cookie", []):
            name, _, value = cookie.partition(";")[0].partition("=")
            self.cookies[name] = value
        return response

    def sign_in(self, email: str, group: str, status: int = 302) -> Browser:
        login = dict(urllib.parse.parse_qsl(self.open("/oauth2/start").headers["Location"].partition("?")[2]))
        require(login["redirect_uri"] == f"https://{HOST}/oauth2/callback", f"a wrong redirect: {login}")
        query = urllib.parse.urlencode({"code": f"{email}:{group}", "state": login["state"]})
        response = self.open(f"/oauth2/callback?{query}")
        require(response.status == status, f"the sign-in of {email} in {group} ended with {response.status}")
        return self


def prepare() -> None:
    identity.start()
    client = {"client-id": identity.CLIENT_ID, "client-secret": identity.CLIENT_SECRET}
    put_secret("outbox-console", {**client, "cookie-secret": secrets.token_hex(16)})


def check_access() -> None:
    anonymous = Browser()
    require(anonymous.open("/").status == 403, "the console is open without a sign-in")
    for group in ("sales", "x,payments-oncall"):
        outsider = Browser().sign_in("eve@example.com", group, status=403)
        require(outsider.open("/").status == 403, f"a member of {group} has access")
    viewer = Browser().sign_in("bob@example.com", "support")
    require(viewer.open("/").status == 200, "a viewer has no access")
    require(_hold(viewer, "shard-1", "viewed").status == 403, "a viewer can act")
    try:
        network.request("GET", f"http://{anonymous.address}:9470/healthz")
    except ConnectionRefusedError:
        return say("console: only a viewer or operator gets in, and only through the proxy")
    require(False, "the console can be reached past its proxy")


def check_action(installation: Installation, aggregate: str) -> None:
    """An operator holds an unused aggregate in every database."""
    operator = Browser().sign_in("ann@example.com", "payments-oncall")
    for server in installation.servers:
        wait(f"the console acts on {server.name}", lambda it=server: _hold(operator, it.name, aggregate).status < 400)
        schema = server.name if server is installation.consumer else "public"
        audit = server.query(f"SELECT answered_by, login FROM {schema}.outbox_audit WHERE name = %s", aggregate)
        require(audit == [("ann@example.com", "operator")], f"the audit log of {server.name} has {audit}")
    say("console: an operator's hold is audited under her address, in every database")


def _hold(browser: Browser, outbox: str, aggregate: str) -> network.Response:
    return browser.open(f"/hold?outbox={outbox}&kind=aggregate&name={aggregate}", {"reason": "test"})
