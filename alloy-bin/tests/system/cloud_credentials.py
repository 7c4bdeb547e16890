#!/usr/bin/env python3
"""`azuread`, `google_iam` and `otelcol.auth.sigv4` with token servers that check each request.

The variables name this test's server as the metadata service. The agent has no address of its own for one.
"""

import base64
import collections
import hashlib
import hmac
import json
import re
import time
import urllib.parse

from lib import FOLDER, OPTIONS, Agent, fail, main, run, say, start, wait_until
from lib.servers import Quiet, make_certificate, serve

URL = "http://127.0.0.1:8000"
MONITOR, WRITE = "https://monitor.azure.com/", "https://www.googleapis.com/auth/monitoring.write"
SECRET = "s&=+ü"
# Each endpoint with its settings in Prometheus, and the token that it must get. SUBJECT is the text of the token file.
ENDPOINTS = {
    "oauth": (
        {"azuread": {"oauth": {"client_id": "c", "tenant_id": "t", "client_secret": SECRET}}},
        f"t c secret {MONITOR}/.default",
    ),
    "workload": (
        {
            "azuread": {
                "scope": "own",
                "workload_identity": {
                    "client_id": "c",
                    "tenant_id": "t",
                    "token_file_path": f"{FOLDER}/token",
                },
            }
        },
        "t c SUBJECT own",
    ),
    "sdk": (
        {"azuread": {"cloud": "AzureChina", "sdk": {}}},
        "env-t env-c SUBJECT https://monitor.azure.cn//.default",
    ),
    "managed": ({"azuread": {"managed_identity": {"client_id": "m"}}}, f"machine m {MONITOR}"),
    "machine": ({"google_iam": {}}, f"machine {WRITE}"),
    "key": ({"google_iam": {"credentials_file": f"{FOLDER}/key.json"}}, f"a@shop.test {WRITE}"),
    "user": ({"google_iam": {"credentials_file": f"{FOLDER}/user.json"}}, "c s refresh"),
    "federated": (
        {"google_iam": {"credentials_file": f"{FOLDER}/federated.json"}},
        f"pool SUBJECT {WRITE}",
    ),
    "account": (
        {"google_iam": {"credentials_file": f"{FOLDER}/account.json"}},
        f"{WRITE} for Bearer pool SUBJECT https://www.googleapis.com/auth/cloud-platform",
    ),
}
OTLP = f"""
prometheus.scrape "otlp" {{ targets = [{{__address__ = "127.0.0.1:8000"}}]; scrape_interval = "1s"; scrape_timeout = "1s"; forward_to = [otelcol.receiver.prometheus.a.receiver] }}
otelcol.receiver.prometheus "a" {{ output {{ metrics = [otelcol.exporter.otlphttp.a.input] }} }}
otelcol.auth.sigv4 "a" {{ region = "eu-west-1"; service = "xray"; assume_role {{ arn = "arn:aws:iam::123456789012:role/second"; session_name = "mine"; sts_region = "us-east-2" }} }}
otelcol.exporter.otlphttp "a" {{ client {{ endpoint = "{URL}"; auth = otelcol.auth.sigv4.a.handler }} }}
"""
ENVIRONMENT = {
    "HOME": str(FOLDER),
    "NO_PROXY": "*",
    "AZURE_AUTHORITY_HOST": f"{URL}/",
    "AZURE_CLIENT_ID": "env-c",
    "AZURE_TENANT_ID": "env-t",
    "AZURE_FEDERATED_TOKEN_FILE": f"{FOLDER}/token",
    "AWS_ENDPOINT_URL_STS": f"{URL}/sts",
    "AWS_ROLE_ARN": "first",
    "AWS_WEB_IDENTITY_TOKEN_FILE": f"{FOLDER}/token",
} | dict.fromkeys(
    ["AWS_ACCESS_KEY_ID", "AZURE_CLIENT_SECRET", "GOOGLE_APPLICATION_CREDENTIALS"], ""
)
METADATA = {"AZURE_POD_IDENTITY_AUTHORITY_HOST": URL, "GCE_METADATA_HOST": "127.0.0.1:8000"}
# The credentials of the requests to each endpoint.
SEEN: dict[str, set[str]] = collections.defaultdict(set)


class Cloud(Quiet):
    """Each token tells what it was given for. A request that lacks a field gets no answer."""

    def do_GET(self) -> None:
        path, _, query = self.path.partition("?")
        fields = dict(urllib.parse.parse_qsl(query))
        if path == "/metadata/identity/oauth2/token" and self.headers["Metadata"] == "true":
            self.give(f"machine {fields['client_id']} {fields['resource']}")
        elif (
            path.endswith("/service-accounts/default/token")
            and self.headers["Metadata-Flavor"] == "Google"
        ):
            self.give(f"machine {fields['scopes']}")
        elif path == "/sts/":
            self.assume(fields, self.signer(b""))
        else:
            self.answer(200, b"a 1\n", Content_Type="text/plain")

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.path.startswith("/write/"):
            SEEN[self.path.removeprefix("/write/")].add(self.headers["Authorization"])
            self.answer(204)
        elif self.path == "/v1/metrics":
            SEEN["otlp"].add(self.signer(body))
            self.answer(200)
        elif self.path == "/impersonate":
            token = f"{json.loads(body)['scope'][0]} for {self.headers['Authorization']}"
            self.answer(200, json.dumps({"accessToken": token, "expireTime": soon()}).encode())
        elif self.path == "/sts/":
            form = dict(urllib.parse.parse_qsl(body.decode()))
            self.assume(form, form["WebIdentityToken"])
        else:
            self.give(token_for(self.path, dict(urllib.parse.parse_qsl(body.decode()))))

    def assume(self, form: dict[str, str], proof: str) -> None:
        key = "_".join([form["RoleArn"].split("/")[-1], form["RoleSessionName"], proof])
        keys = f"<AccessKeyId>{key}</AccessKeyId><SecretAccessKey>of {key}</SecretAccessKey>"
        keys += f"<SessionToken>t</SessionToken><Expiration>{soon()}</Expiration>"
        result = f"{form['Action']}Result"
        self.answer(200, f"<a><{result}><Credentials>{keys}</Credentials></{result}></a>".encode())

    def give(self, token: str) -> None:
        self.answer(200, json.dumps({"access_token": token, "expires_in": "4"}).encode())

    def signer(self, body: bytes) -> str:
        """Returns the key, the region and the service of a valid signature."""
        key, scope, names, signature = re.findall(
            r"Credential=(.*?)/(.*), SignedHeaders=(.*), Signature=(.*)",
            self.headers["Authorization"],
        )[0]
        headers = "".join(f"{name}:{self.headers[name]}\n" for name in names.split(";"))
        path, _, query = self.path.partition("?")
        fields = sorted(urllib.parse.parse_qsl(query))
        query = urllib.parse.urlencode(fields, quote_via=urllib.parse.quote)
        request = "\n".join(
            [self.command, path, query, headers, names, hashlib.sha256(body).hexdigest()]
        )
        text = "\n".join(
            [
                "AWS4-HMAC-SHA256",
                self.headers["X-Amz-Date"],
                scope,
                hashlib.sha256(request.encode()).hexdigest(),
            ]
        )
        digest = f"AWS4of {key}".encode()
        for part in [*scope.split("/"), text]:
            digest = hmac.digest(digest, part.encode(), "sha256")
        signer = "_".join([key, *scope.split("/")[1:3]]).replace("-", "_")
        return signer if digest.hex() == signature else "invalid"


def soon() -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 4))


def token_for(path: str, form: dict[str, str]) -> str:
    match form["grant_type"].removeprefix("urn:ietf:params:oauth:grant-type:"):
        case "client_credentials":
            is_federated = (
                form.get("client_assertion_type")
                == "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"
            )
            proof = (
                form["client_assertion"]
                if is_federated
                else {SECRET: "secret"}[form["client_secret"]]
            )
            return f"{path[1:].removesuffix('/oauth2/v2.0/token')} {form['client_id']} {proof} {form['scope']}"
        case "refresh_token":
            return f"{form['client_id']} {form['client_secret']} {form['refresh_token']}"
        case "token-exchange":
            return f"{form['audience']} {form['subject_token']} {form['scope']}"
        case "jwt-bearer":
            text, _, signature = form["assertion"].rpartition(".")
            expected = run(
                "openssl", "dgst", "-sha256", "-hex", "-sign", "account.key", text=text
            ).split()[-1]
            claims = json.loads(base64.urlsafe_b64decode(text.split(".")[1] + "=="))
            is_current = claims["iat"] <= time.time() < claims["exp"] <= claims["iat"] + 3600
            if (
                base64.urlsafe_b64decode(signature + "==").hex() == expected
                and is_current
                and claims["aud"] == URL + path
            ):
                return f"{claims['iss']} {claims['scope']}"
    return "invalid"


def test() -> None:
    serve(Cloud, 8000)
    write_credentials()
    write_subject("one")
    agent = Agent(
        "agent", converted() + OTLP, environment=ENVIRONMENT | dict.fromkeys(METADATA, "")
    )
    start(agent)
    said = run("sh", "-c", f"{OPTIONS.alloy} validate --differences agent.alloy 2>&1")
    if not all(name in said for name in [*METADATA, "AWS_EC2_METADATA_SERVICE_ENDPOINT"]):
        fail(f"validate does not name the variables: {said}")
    expect("one", set(ENDPOINTS) - {"managed", "machine"})
    wait_until(
        "the agent names the variables", lambda: all(name in agent.said() for name in METADATA)
    )
    if SEEN["managed"] or SEEN["machine"]:
        fail("a request was sent without the variable for its metadata service")
    say("without their variables, no metadata service is asked, and validate and the log say so")
    agent.kill()
    agent.environment |= METADATA
    SEEN.clear()
    start(agent)
    expect("one", set(ENDPOINTS))
    write_subject("two")
    expect("two", set(ENDPOINTS))
    shown = agent.said() + agent.get("/api/v0/web/components/prometheus.remote_write.default")
    if SECRET in shown or "PRIVATE KEY" in shown:
        fail("a secret is shown")


def write_credentials() -> None:
    key = make_certificate(FOLDER / "account.crt").with_suffix(".key").read_text()
    external = {
        "type": "external_account",
        "audience": "pool",
        "subject_token_type": "jwt",
        "token_url": f"{URL}/token",
    }
    in_json = {
        "file": f"{FOLDER}/token.json",
        "format": {"type": "json", "subject_token_field_name": "id"},
    }
    files = {
        "key": {"type": "service_account", "client_email": "a@shop.test", "private_key": key},
        "user": {
            "type": "authorized_user",
            "client_id": "c",
            "client_secret": "s",
            "refresh_token": "refresh",
        },
        "federated": external | {"credential_source": {"file": f"{FOLDER}/token"}},
        "account": external
        | {"credential_source": in_json, "service_account_impersonation_url": f"{URL}/impersonate"},
    }
    for name, content in files.items():
        # PowerShell writes files in this way.
        text = json.dumps(content | {"token_uri": f"{URL}/token"}, indent=2)
        (FOLDER / f"{name}.json").write_text(text, encoding="utf-16", newline="\r\n")


def write_subject(subject: str) -> None:
    (FOLDER / "token").write_text(f"\ufeff{subject}\r\n")
    (FOLDER / "token.json").write_text(json.dumps({"id": subject}))


def converted() -> str:
    config = {
        "scrape_configs": [
            {
                "job_name": "a",
                "scrape_interval": "1s",
                "static_configs": [{"targets": ["127.0.0.1:8000"]}],
            }
        ],
        "remote_write": [
            {"url": f"{URL}/write/{name}", "queue_config": {"batch_send_deadline": "1s"}} | settings
            for name, (settings, _) in ENDPOINTS.items()
        ],
    }
    (FOLDER / "all.yml").write_text(json.dumps(config))
    return re.sub(r"(?m)^\s*//.*", "", run(OPTIONS.alloy, "convert", "-f", "prometheus", "all.yml"))


def expect(subject: str, names: set[str]) -> None:
    wanted = {name: "Bearer " + ENDPOINTS[name][1].replace("SUBJECT", subject) for name in names}
    wanted["otlp"] = f"second_mine_first_alloy_{subject}_us_east_2_sts_eu_west_1_xray"
    for name, value in wanted.items():
        wait_until(f"{name} gets {value}", lambda name=name, value=value: value in SEEN[name])
    say(f"{len(wanted)} endpoints get their credentials for the token {subject!r}")


if __name__ == "__main__":
    main(test, "OK: each way to a token works, and renews it.", ("openssl",))
