//! The credentials for AWS, Azure and Google Cloud, in `remote_write` and in discovery.

use crate::field::Kind::{Custom, File, Nested, Refused, Text};
use crate::field::{Field, block_of, same};
use crate::output::Block;
use crate::section::Section;
use crate::value::Value;

const CLIENT: Field = same("client_id", Text);
const TENANT: Field = same("tenant_id", Text);
const OAUTH: &[Field] = &[CLIENT, TENANT, same("client_secret", Text)];
const WORKLOAD: &[Field] = &[CLIENT, TENANT, same("token_file_path", File)];
const GOOGLE: &[Field] = &[same("credentials_file", File)];

/// `Nested` would leave out an empty block, which here takes its values from the environment.
const AZUREAD: &[Field] = &[
    same("cloud", Text),
    same("scope", Text),
    same("oauth", Nested(OAUTH)),
    same(
        "managed_identity",
        Custom(|value, block| block.push(login("managed_identity", value, &[CLIENT]))),
    ),
    same(
        "sdk",
        Custom(|value, block| block.push(login("sdk", value, &[TENANT]))),
    ),
    same(
        "workload_identity",
        Custom(|value, block| block.push(block_of("workload_identity", value, WORKLOAD))),
    ),
    same("certificate", Refused("use oauth or workload_identity")),
];

/// Something that the old program gets from the machine's metadata service, which the agent asks only if it is told to.
struct Implicit {
    /// The settings and the variables, of which each makes the service needless or names it.
    keys: &'static [&'static str],
    variables: &'static [&'static str],
    name: &'static str,
    hint: &'static str,
}

const AWS_ROLE: Implicit = Implicit {
    keys: &["access_key", "profile"],
    variables: &[
        "AWS_EC2_METADATA_SERVICE_ENDPOINT",
        "AWS_ACCESS_KEY_ID",
        "AWS_WEB_IDENTITY_TOKEN_FILE",
        "AWS_CONTAINER_CREDENTIALS_FULL_URI",
        "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
        "AWS_PROFILE",
        "AWS_SHARED_CREDENTIALS_FILE",
    ],
    name: "the credentials of its role on AWS",
    hint: "set AWS_EC2_METADATA_SERVICE_ENDPOINT=http://169.254.169.254 where the agent runs, unless variables or a profile have keys",
};

const AWS_REGION: Implicit = Implicit {
    keys: &["region", "profile"],
    variables: &["AWS_REGION", "AWS_DEFAULT_REGION", "AWS_PROFILE"],
    name: "its region",
    hint: "add region, or set AWS_REGION where the agent runs",
};

const AZURE_IDENTITY: Implicit = Implicit {
    keys: &[],
    variables: &["AZURE_POD_IDENTITY_AUTHORITY_HOST"],
    name: "the credentials of its identity on Azure",
    hint: "set AZURE_POD_IDENTITY_AUTHORITY_HOST=http://169.254.169.254 where the agent runs",
};

const AZURE_SDK: Implicit = Implicit {
    variables: &[
        "AZURE_POD_IDENTITY_AUTHORITY_HOST",
        "AZURE_CLIENT_SECRET",
        "AZURE_FEDERATED_TOKEN_FILE",
    ],
    ..AZURE_IDENTITY
};

const GOOGLE_ACCOUNT: Implicit = Implicit {
    keys: &["credentials_file"],
    variables: &["GCE_METADATA_HOST", "GOOGLE_APPLICATION_CREDENTIALS"],
    name: "the credentials of its account on Google Cloud",
    hint: "set GCE_METADATA_HOST=metadata.google.internal where the agent runs, unless GOOGLE_APPLICATION_CREDENTIALS names a file",
};

/// Warns if the settings of a discovery or of a login rely on the machine's metadata service. `kind` is their key.
pub(crate) fn warn_of_metadata_service(kind: &str, settings: Value<'_>) {
    let needs: &[Implicit] = match kind {
        "ec2_sd_configs" => &[AWS_ROLE, AWS_REGION],
        "sigv4" => &[AWS_ROLE],
        "managed_identity" => &[AZURE_IDENTITY],
        "sdk" | "sdk_auth" => &[AZURE_SDK],
        "gce_sd_configs" | "google_iam" => &[GOOGLE_ACCOUNT],
        _ => &[],
    };
    let is_set = |key: &&'static str| {
        settings
            .section()
            .take(key)
            .is_some_and(|value| !value.is_blank())
    };
    let machine = settings.context.options.machine;
    for need in needs {
        if !need.keys.iter().any(is_set)
            && !need.variables.iter().any(|name| machine.has_variable(name))
        {
            let message = format!(
                "unlike the old program, the agent does not ask the machine for {} by itself",
                need.name
            );
            settings.warn(&message, need.hint);
        }
    }
}

/// Converts a login, such as `sigv4`. An empty one takes its values from the environment.
pub(crate) fn login(name: &'static str, value: Value<'_>, fields: &'static [Field]) -> Block {
    warn_of_metadata_service(name, value);
    block_of(name, value, fields)
}

pub(crate) fn azuread(value: Value<'_>, endpoint: &mut Block) {
    endpoint.push(block_of("azuread", value, AZUREAD));
}

pub(crate) fn google_iam(value: Value<'_>, endpoint: &mut Block) {
    endpoint.push(login("google_iam", value, GOOGLE));
}

/// Converts the credentials of an entry of `azure_sd_configs` to the block of their method.
pub(crate) fn azure_login(entry: &mut Section<'_>, component: &mut Block) {
    let method = entry.take("authentication_method");
    let (name, fields): (_, &[Field]) = match method.and_then(Value::text) {
        None | Some("OAuth") => ("oauth", OAUTH),
        Some("ManagedIdentity") => ("managed_identity", &[CLIENT]),
        Some("SDK") => ("sdk_auth", &[TENANT]),
        Some("WorkloadIdentity") => ("workload_identity", &[]),
        Some(_) => {
            method
                .unwrap_or(entry.whole())
                .expected("OAuth, ManagedIdentity, SDK or WorkloadIdentity");
            ("oauth", OAUTH)
        }
    };
    warn_of_metadata_service(name, entry.whole());
    let mut login = Block::new(name, entry.whole().place());
    entry.copy(fields, &mut login);
    component.push(login);
    for key in ["client_id", "tenant_id", "client_secret"] {
        if let Some(unused) = entry.take(key).filter(|value| !value.is_blank()) {
            let hint = match key {
                "tenant_id" => "set the label __meta_azure_tenant_id with a rule if you need it",
                _ => "remove it",
            };
            unused.warn(
                &format!("{key:?} has no effect with this authentication_method"),
                hint,
            );
        }
    }
}
