//! The common part of `remote.kubernetes.*`: reads one object repeatedly.

use std::marker::PhantomData;
use std::time::Duration;

use anyhow::Context as _;
use async_trait::async_trait;

use alloy_component::{ExportType, Source};
use alloy_config::{Body, Decode, Value, positive};
use alloy_kube_client::{Access, Api, Contents, DataKind};

/// A kind of object. Each kind has its own component.
pub trait Kind: Default + Send + Sync + 'static {
    /// The name of the component, such as `remote.kubernetes.secret`.
    const NAME: &'static str;
    /// The kind of the object.
    const KIND: DataKind;
}

/// The arguments of the block.
pub struct Arguments {
    access: Access,
    namespace: String,
    name: String,
    poll_frequency: Duration,
    poll_timeout: Duration,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let mut text = |name: &str| {
            let text: String = body.required(name);
            if text.is_empty() && body.has(name) {
                body.error_at(name, format!("{name} must not be empty"));
            }
            text
        };
        Arguments {
            namespace: text("namespace"),
            name: text("name"),
            poll_frequency: positive(body, "poll_frequency", Duration::from_secs(60)),
            poll_timeout: positive(body, "poll_timeout", Duration::from_secs(15)),
            access: body.block("client").unwrap_or_default(),
        }
    }
}

/// The object. `Polled` reads it repeatedly and exports its data.
#[derive(Default)]
pub struct ObjectData<K>(PhantomData<fn() -> K>);

#[async_trait]
impl<K: Kind> Source for ObjectData<K> {
    const NAME: &str = K::NAME;
    const EXPORT: ExportType = ("data", || Value::Unknown("object"));
    type Arguments = Arguments;

    fn poll_frequency(arguments: &Arguments) -> Duration {
        arguments.poll_frequency
    }

    async fn read(&self, arguments: &Arguments) -> anyhow::Result<Value> {
        let Arguments {
            access,
            namespace,
            name,
            poll_timeout,
            ..
        } = arguments;
        let object = || format!("cannot read {} {namespace}/{name}", K::KIND.plural());
        let api = Api::shared(access).with_context(object)?;
        let read =
            tokio::time::timeout(*poll_timeout, Contents::get(&api, K::KIND, namespace, name))
                .await;
        let late =
            || format!("the API server gives no answer within {poll_timeout:?} (poll_timeout)");
        let contents = read
            .with_context(late)
            .with_context(object)?
            .with_context(object)?;
        let value = |text: alloy_config::Secret| match K::KIND {
            DataKind::Secret => Value::Secret(text),
            DataKind::ConfigMap => text.expose().into(),
        };
        Ok(Value::object(
            contents
                .texts(K::KIND)
                .into_iter()
                .map(|(key, text)| (key, value(text))),
        ))
    }
}
