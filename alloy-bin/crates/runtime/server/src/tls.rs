//! TLS for the agent's own server: converts the `http` block to a rustls configuration, again
//! whenever a file changes.

use std::sync::{Arc, Mutex, RwLock};

use anyhow::Context;
use rustls::ServerConfig;
use rustls::crypto::{CryptoProvider, aws_lc_rs};

use super::settings::{ClientAuth, Pem, TlsBlock, Version};
use alloy_http::{Authorities, CertificateNeeded, certificates, own_certificate, private_key};
use alloy_system::{Condition, Fault};

const REMEDY: &str = "Correct the files before the old certificate expires. With them, the agent would not start again.";
const UNREADABLE: Fault = Fault::warning(
    "Certificate unusable",
    "cannot read the certificates again; the old ones stay in use",
    REMEDY,
);
const INVALID: Fault = Fault::warning(
    "Certificate unusable",
    "the changed certificates are not usable; the old ones stay in use",
    REMEDY,
);

/// Returns the names of the cipher suites in the IANA registry, which Go uses, too.
pub(super) fn cipher_suites() -> Vec<String> {
    aws_lc_rs::ALL_CIPHER_SUITES
        .iter()
        .map(|suite| suite_name(*suite))
        .collect()
}

fn suite_name(suite: rustls::SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite()).replacen("TLS13_", "TLS_", 1)
}

/// The current TLS configuration of a server.
pub struct Tls {
    block: TlsBlock,
    protocols: Vec<Vec<u8>>,
    config: RwLock<Arc<ServerConfig>>,
    /// The content that was read last, valid or not, so that an invalid file is reported only once.
    read: Mutex<Material>,
    unreadable: Condition,
    invalid: Condition,
}

/// The content of all PEM texts.
#[derive(PartialEq)]
struct Material {
    certificate: Vec<u8>,
    key: Vec<u8>,
    client_ca: Option<Vec<u8>>,
}

impl Tls {
    /// Reads the files. `protocols` are offered to clients (ALPN), in order of preference.
    pub fn new(block: TlsBlock, protocols: &[&[u8]]) -> anyhow::Result<Tls> {
        let protocols: Vec<Vec<u8>> = protocols.iter().map(|name| name.to_vec()).collect();
        let material = Material::read(&block)?;
        let config = RwLock::new(Arc::new(configure(&block, &protocols, &material)?));
        let (unreadable, invalid) = Default::default();
        Ok(Tls {
            block,
            protocols,
            config,
            read: Mutex::new(material),
            unreadable,
            invalid,
        })
    }

    /// Returns the configuration for the next connection.
    pub fn config(&self) -> Arc<ServerConfig> {
        self.config
            .read()
            .expect("no code panics while holding it")
            .clone()
    }

    /// Reads the files again. If they have changed and are valid, they are used for new connections.
    pub fn refresh(&self) {
        let material = Material::read(&self.block);
        // The file may be in the middle of being replaced. The next check tries again.
        self.unreadable.set(&UNREADABLE, material.as_ref().err());
        let Ok(material) = material else { return };
        let mut read = self.read.lock().expect("no code panics while holding it");
        if *read == material {
            return;
        }
        match configure(&self.block, &self.protocols, &material) {
            Ok(config) => {
                *self
                    .config
                    .write()
                    .expect("no code panics while holding it") = Arc::new(config);
                self.invalid.clear();
                tracing::info!("the server's certificates have changed and are used from now on");
            }
            Err(error) => self.invalid.raise(&INVALID, error),
        }
        *read = material;
    }
}

impl Material {
    fn read(block: &TlsBlock) -> anyhow::Result<Material> {
        let bytes = |pem: &Pem| match pem {
            Pem::Text(text) => Ok(text.expose().as_bytes().to_vec()),
            Pem::File(path) => std::fs::read(path).with_context(|| format!("cannot read {path}")),
        };
        Ok(Material {
            certificate: bytes(&block.certificate)?,
            key: bytes(&block.key)?,
            client_ca: block.client_ca.as_ref().map(bytes).transpose()?,
        })
    }
}

fn configure(
    block: &TlsBlock,
    protocols: &[Vec<u8>],
    material: &Material,
) -> anyhow::Result<ServerConfig> {
    let chain = certificates(&material.certificate)
        .with_context(|| of(&block.certificate, "the certificate"))?;
    let key = private_key(&material.key).with_context(|| of(&block.key, "the key"))?;
    let provider = Arc::new(provider(block));
    let versions: Vec<_> = [
        (Version::Tls12, &rustls::version::TLS12),
        (Version::Tls13, &rustls::version::TLS13),
    ]
    .into_iter()
    .filter(|(version, _)| (block.min_version..=block.max_version).contains(version))
    .map(|(_, version)| version)
    .collect();
    let builder = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&versions)
        .context("the TLS versions, cipher suites and curves do not go together")?;
    let builder = match (block.client_auth, &block.client_ca, &material.client_ca) {
        (ClientAuth::None, ..) | (_, None, _) | (_, _, None) => builder.with_no_client_auth(),
        (auth, Some(pem), Some(bytes)) => {
            let what = || of(pem, "the client CA");
            let authorities = Authorities::read(bytes).with_context(what)?;
            authorities.warn(if let Pem::File(path) = pem {
                path
            } else {
                "client_ca_pem"
            });
            let needed = match auth {
                ClientAuth::IfGiven => CertificateNeeded::IfGiven,
                _ => CertificateNeeded::Always,
            };
            builder.with_client_cert_verifier(
                authorities
                    .client_verifier(provider, needed)
                    .with_context(what)?,
            )
        }
    };
    let own = own_certificate(chain, key)
        .with_context(|| of(&block.certificate, "certificate and key"))?;
    let mut config = builder.with_cert_resolver(own);
    config.alpn_protocols = protocols.to_vec();
    Ok(config)
}

/// Returns the cipher suites and curves that the block names, or all. The curves keep the order of
/// the block.
fn provider(block: &TlsBlock) -> CryptoProvider {
    let mut provider = aws_lc_rs::default_provider();
    if !block.cipher_suites.is_empty() {
        provider
            .cipher_suites
            .retain(|suite| block.cipher_suites.contains(&suite_name(*suite)));
    }
    if !block.curves.is_empty() {
        let all = aws_lc_rs::ALL_KX_GROUPS;
        let find = |curve: &super::settings::Curve| {
            all.iter().copied().find(|group| group.name() == curve.0)
        };
        provider.kx_groups = block.curves.iter().filter_map(find).collect();
    }
    provider
}

fn of(pem: &Pem, what: &str) -> String {
    match pem {
        Pem::Text(_) => format!("{what} cannot be used"),
        Pem::File(path) => format!("{what} cannot be used ({path})"),
    }
}
