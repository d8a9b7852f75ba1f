"""Static keys, IRSA and EKS Pod Identity. STS and the Pod Identity agent are mocks on loopback."""

import json
from urllib.parse import parse_qs, urlsplit

import pytest

from storage.object_storage.servers import BUCKET, changed, refusal, serving
from support.certificates import Authority
from support.seaweed import ACCESS_KEY, OPEN_BUCKET, SECRET_KEY

pytestmark = pytest.mark.long

TOKEN, SESSION, ROLE = "t0ken-of-the-pod", "t0ken-of-the-session", "arn:aws:iam::123456789012:role/backup"
NO_KEYS = {"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": ""}
CREDENTIALS = {"AccessKeyId": ACCESS_KEY, "SecretAccessKey": SECRET_KEY, "Expiration": "2099-01-01T00:00:00Z"}


def sts(request):
    asked = parse_qs(urlsplit(request.path).query) | parse_qs(request.body.decode())
    if (asked["Action"], asked["RoleArn"], asked["WebIdentityToken"]) != (["AssumeRoleWithWebIdentity"], [ROLE], [TOKEN]):
        return refusal(400, "InvalidIdentityToken", request.path.replace("&", " "))
    fields = "".join(f"<{name}>{value}</{name}>" for name, value in {**CREDENTIALS, "SessionToken": SESSION}.items())
    result = f"<AssumeRoleWithWebIdentityResult><Credentials>{fields}</Credentials></AssumeRoleWithWebIdentityResult>"
    return 200, f"<AssumeRoleWithWebIdentityResponse>{result}</AssumeRoleWithWebIdentityResponse>".encode(), {}


def agent(request):
    if request.headers["Authorization"] != TOKEN:
        return 400, f"invalid token {request.headers['Authorization']}".encode(), {}
    return 200, json.dumps({**CREDENTIALS, "Token": SESSION}).encode(), {}


@pytest.fixture(params=["IRSA", "Pod Identity"])
def pod(request, backups, tmp_path):
    """A location whose only credentials are the token in the file `token`. Its bucket needs the session token."""
    token, authority = tmp_path / "token", Authority(tmp_path)
    token.write_text(TOKEN)

    def bucket(request):
        if request.headers["X-Amz-Security-Token"] != SESSION or f"Credential={ACCESS_KEY}/" not in request.headers["Authorization"]:
            return refusal(403, "InvalidToken")
        del request.headers["X-Amz-Security-Token"], request.headers["Authorization"]
        return request.forward(backups.variables["AWS_ENDPOINT_URL"])

    backups.location = backups.location.replace(BUCKET, OPEN_BUCKET, 1)
    is_irsa = request.param == "IRSA"
    with serving(*((sts, authority.server()) if is_irsa else (agent,))) as url, serving(bucket, authority.server()) as endpoint:
        variables = {"AWS_ENDPOINT_URL": endpoint, "AWS_ALLOW_HTTP": "", "AWS_CA_BUNDLE": str(authority.file), **NO_KEYS}
        if is_irsa:
            variables |= {"AWS_WEB_IDENTITY_TOKEN_FILE": str(token), "AWS_ROLE_ARN": ROLE, "AWS_ENDPOINT_URL_STS": url}
        else:
            variables |= {"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(token), "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{url}/v1/credentials"}
        yield changed(backups, **variables)


def test_the_token_of_a_pod_is_exchanged_for_credentials(pod, node, make_node):
    created = pod.create(node)
    assert pod.restore(make_node()) == created


def test_a_wrong_or_missing_token_is_named_but_not_printed(pod, node, tmp_path):
    (tmp_path / "token").write_text("t0ken-of-another-pod")
    assert "t0ken" not in pod.create(node, reason="StorageAccessDenied")["message"] + pod.stderr
    (tmp_path / "token").write_text("t0ken\nof two lines")
    assert "t0ken" not in pod.create(node, reason="StorageCredentialsMissing")["message"]
    (tmp_path / "token").unlink()
    assert "TOKEN_FILE" in pod.create(node, reason="StorageCredentialsMissing")["message"]


def test_an_unknown_ca_is_not_trusted(pod, node):
    assert "certificate" in changed(pod, AWS_CA_BUNDLE="").create(node, reason="StorageUnreachable")["message"]


@pytest.mark.parametrize("variable", NO_KEYS)
def test_wrong_and_incomplete_keys_are_named_but_not_printed(backups, node, make_node, variable):
    wrong = changed(backups, **{variable: "wr0ng-key"})
    printed = wrong.create(node, reason="StorageAccessDenied")["message"] + wrong.stderr
    printed += wrong.restore(make_node(), reason="StorageAccessDenied")["message"] + wrong.stderr
    assert not [key for key in ("wr0ng-key", ACCESS_KEY, SECRET_KEY) if key in printed]
    assert variable in changed(backups, **{variable: ""}).create(node, reason="StorageCredentialsMissing")["message"]


def test_a_command_without_credentials_names_the_choices(backups, node):
    isolated = changed(backups, **NO_KEYS)
    # The command has no network, so even a regression could not reach an instance metadata service.
    isolated.wrapper = ["unshare", "--net"]
    assert "EKS Pod Identity" in isolated.create(node, reason="StorageCredentialsMissing")["message"]


@pytest.mark.parametrize(
    ("variable", "value"),
    [
        ("AWS_ALLOW_HTTP", ""),
        ("AWS_ALLOW_HTTP", "perhaps"),
        ("AWS_ENDPOINT_URL", "127.0.0.1:1"),
        ("AWS_ENDPOINT_URL", "http://127.0.0.1:99999"),
        ("AWS_ENDPOINT_URL", "http://key:s3cret@127.0.0.1:1"),
        ("AWS_REGION", "eu west"),
        ("AWS_ACCESS_KEY_ID", "s3cret\nkey"),
        ("AWS_CA_BUNDLE", "/missing.pem"),
    ],
)
def test_an_invalid_variable_is_named(backups, node, variable, value):
    message = changed(backups, **{variable: value}).create(node, reason="StorageMisconfigured")["message"]
    assert variable in message
    assert "s3cret" not in message
