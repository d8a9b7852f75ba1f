//! Tokens that are accepted, and tokens that are refused with their reasons.

use super::*;
use ring::hmac;

fn signer_and_verifier() -> (Signer, Verifier) {
    let signer = Signer::new("a");
    let verifier = verifier(KeySource::Text(signer.jwks()));
    (signer, verifier)
}

/// The file has public keys, and a token for each algorithm that `crypto.sign` of Node has signed.
#[test]
fn every_algorithm_checks_foreign_signatures_if_it_is_allowed() {
    let text = include_str!("signed_by_node.json");
    let (file, keys): (Value, _) = (serde_json::from_str(text).unwrap(), KeySource::Text(text.into()));
    for (name, algorithm) in ALGORITHMS {
        let only =
            Verifier::new(vec![Issuer { algorithms: vec![algorithm], ..issuer(keys.clone()) }]).unwrap();
        let token = file["tokens"][name].as_str().unwrap();
        assert_eq!(only.verify(token.as_bytes(), NOW).unwrap().user, "ann", "{name}");
        let forged =
            unsigned(json!({ "alg": name }), json!({ "sub": "bob" })) + &token[token.rfind('.').unwrap()..];
        assert_eq!(
            only.verify(forged.as_bytes(), NOW),
            Err("the token's signature is wrong".into()),
            "{name}"
        );
        let by_default = verifier(keys.clone()).verify(token.as_bytes(), NOW);
        assert_eq!(by_default.is_ok(), DEFAULT_ALGORITHMS.contains(&algorithm), "{name}");
    }
}

#[test]
fn a_token_tells_its_user_its_end_and_our_scopes() {
    let (signer, verifier) = signer_and_verifier();
    for scope in [json!("openid fairlead.a  fairlead.b"), json!(["fairlead.a", 1, "other.c", "fairlead.b"])] {
        let claims = json!({ "scope": scope, "aud": ["other", "fairlead"], "exp": 1001.5, "nbf": NOW + 60 });
        let scopes = vec!["a".into(), "b".into()];
        let expected = Token {
            issuer: "shop".into(),
            audience: "fairlead".into(),
            user: "ann".into(),
            kind: Kind::OAuth2,
            expires: 1001,
            scopes,
        };
        assert_eq!(verifier.verify(&signer.token(claims), NOW), Ok(expected));
    }
}

#[test]
fn wrong_claims_are_refused() {
    let (signer, verifier) = signer_and_verifier();
    for (changes, expected) in [
        (json!({ "exp": NOW }), "has expired"),
        (json!({ "exp": -1 }), "has expired"),
        (json!({ "exp": null }), "no expiry"),
        (json!({ "exp": "2000" }), "malformed"),
        (json!({ "nbf": NOW + 61 }), "not valid yet"),
        (json!({ "aud": "fairlead2" }), "another audience"),
        (json!({ "aud": [] }), "another audience"),
        (json!({ "aud": null }), "another audience"),
        (json!({ "iss": "shop/" }), "issuer is unknown"),
        (json!({ "iss": null }), "issuer is unknown"),
        (json!({ "sub": null }), "no user"),
        (json!({ "sub": "" }), "empty"),
        (json!({ "sub": "a\nb" }), "control characters"),
        (json!({ "sub": "a".repeat(256) }), "too long"),
        (json!({ "more": "a".repeat(1 << 20) }), "longer than 16 KiB"),
    ] {
        let token = signer.token(changes);
        let reason = verifier.verify(&token, NOW).unwrap_err();
        assert!(is_token(&token) && reason.contains(expected), "{reason}: expected {expected}");
    }
}

#[test]
fn forged_tokens_are_refused() {
    let ((signer, verifier), forger) = (signer_and_verifier(), Signer::new("a"));
    let by = |algorithm| unsigned(json!({ "alg": algorithm, "kid": "a" }), json!({}));
    let public_key = hmac::Key::new(hmac::HMAC_SHA256, signer.pair.public_key().as_ref());
    let mac = encode(hmac::sign(&public_key, by("HS256").as_bytes()));
    for (token, expected) in [
        (format!("{}.", by("none")).into_bytes(), "not signed"),
        (format!("{}.", by("ES256")).into(), "not signed"),
        (format!("{}.{mac}", by("none")).into(), "algorithm"),
        (format!("{}.{mac}", by("HS256")).into(), "algorithm"),
        (format!("{}.{}", by("ES256"), encode([0; 64])).into(), "signature is wrong"),
        (forger.sign(json!({ "alg": "ES256", "jwk": forger.jwk() }), json!({})), "signature is wrong"),
        (signer.sign(json!({ "alg": "RS256" }), json!({})), "key is unknown"),
        (signer.sign(json!({ "alg": "ES256", "crit": ["b64"] }), json!({})), "extension"),
    ] {
        let reason = verifier.verify(&token, NOW).unwrap_err();
        assert!(is_token(&token) && reason.contains(expected), "{reason}: expected {expected}");
    }
}

#[test]
fn passwords_are_no_tokens() {
    let deep = format!("{}.e30.AA", encode("[".repeat(10_000)));
    for password in ["", "..", "guest", "my.good.password", "e30.e30.AA", "ü.ü.ü", &deep] {
        assert!(!is_token(password.as_bytes()), "{password}");
        assert!(Verifier::default().verify(password.as_bytes(), NOW).is_err());
    }
}

#[test]
fn kubernetes_speaks_only_for_service_accounts_and_only_with_its_own_keys() {
    let (shop, cluster) = (Signer::new("a"), Signer::new("a"));
    let [first, second] = [&shop, &cluster].map(|signer| issuer(KeySource::Text(signer.jwks())));
    let second = Issuer { issuer: "cluster".into(), kind: Kind::Kubernetes, ..second };
    let verifier = Verifier::new(vec![first, second]).unwrap();
    let verify = |signer: &Signer, user: &str| {
        verifier.verify(&signer.token(json!({ "iss": "cluster", "sub": user, "scope": "fairlead.a" })), NOW)
    };
    let user = "system:serviceaccount:shop:app";
    let expected = Token {
        issuer: "cluster".into(),
        audience: "fairlead".into(),
        user: user.into(),
        kind: Kind::Kubernetes,
        expires: 2000,
        scopes: vec![],
    };
    assert_eq!(verify(&cluster, user), Ok(expected));
    assert_eq!(verify(&cluster, "admin"), Err("the token does not belong to a service account".into()));
    assert_eq!(verify(&shop, user), Err("the token's signature is wrong".into()));
}
