//! The arguments with which processors reach a Kubernetes API.

use std::path::PathBuf;

use alloy_config::Body;
use alloy_kube_client::Access;

/// Reads `auth_type` and the block `client`, which components of other namespaces have, too.
pub(crate) fn kubernetes_access(body: &mut Body<'_>) -> Access {
    let auth_type: String = body.optional("auth_type", "serviceAccount".to_owned());
    let client: Option<Access> = body.block("client");
    if client.is_some() && body.has("auth_type") {
        body.error_at(
            "auth_type",
            "the block \"client\" says how the API is reached; leave one of them out",
        );
    }
    match auth_type.as_str() {
        "serviceAccount" => {}
        "kubeConfig" => return Access::of_kubeconfig(kubeconfig()),
        "none" | "tls" => body.error_at(
            "auth_type",
            format!("{auth_type:?} is not supported; write api_server, and credentials if it needs any, into a block \"client\""),
        ),
        _ => body.error_at("auth_type", format!("{auth_type:?} is neither \"serviceAccount\" nor \"kubeConfig\"")),
    }
    client.unwrap_or_default()
}

/// Returns the file that `kubectl` uses.
fn kubeconfig() -> PathBuf {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    let home = || PathBuf::from(variable("HOME").unwrap_or_default()).join(".kube/config");
    variable("KUBECONFIG").map_or_else(home, PathBuf::from)
}
