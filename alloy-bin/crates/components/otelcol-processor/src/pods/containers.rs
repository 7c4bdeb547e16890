//! The attributes of a container, for resources that belong to one.

use alloy_kube_client::{ContainerStatus, Pod};
use alloy_otlp_core::{AnyValue, Attributes, Scalar};

use super::rules::Rules;

/// Adds the attributes of the container that the resource names, or of the pod's only container.
pub(super) fn describe_container(pod: &Pod, rules: &Rules, resource: &mut Attributes<'_>) {
    let specs = || pod.spec.containers.iter().chain(&pod.spec.init_containers);
    let statuses = || {
        pod.status
            .container_statuses
            .iter()
            .chain(&pod.status.init_container_statuses)
    };
    let text = |name: &str| match resource.get(name).map(AnyValue::scalar) {
        Some(Scalar::Text(text)) if !text.is_empty() => Some(text.to_owned()),
        _ => None,
    };
    let name = match (text("k8s.container.name"), text("container.id")) {
        (Some(name), _) => specs()
            .map(|spec| &spec.name)
            .find(|known| ***known == *name),
        (None, Some(id)) => statuses()
            .find(|status| id_of(status) == id)
            .map(|status| &status.name),
        (None, None) => {
            let mut all = specs().map(|spec| &spec.name);
            let first = all.next();
            first.filter(|_| all.next().is_none())
        }
    };
    let Some(name) = name else { return };
    let mut found: Vec<(&str, AnyValue<'static>)> = Vec::new();
    let status = statuses().find(|status| status.name == *name);
    if status.is_some() {
        found.push(("k8s.container.name", AnyValue::text(name)));
        let instance = format!("{}.{}.{name}", pod.metadata.namespace, pod.metadata.name);
        found.push(("service.instance.id", AnyValue::text(&instance)));
    }
    let image = specs()
        .find(|spec| spec.name == *name)
        .and_then(|spec| Image::parse(&spec.image));
    if let Some(image) = image {
        found.push(("container.image.name", AnyValue::text(image.repository)));
        let tag = AnyValue::text(image.tag.unwrap_or("latest"));
        found.push(("container.image.tags", AnyValue::list([tag.clone()])));
        found.push(("container.image.tag", tag));
        if let Some(version) = image.version() {
            found.push(("service.version", AnyValue::text(&version)));
        }
    }
    // The resource may belong to an earlier run of the container.
    let restarts = resource
        .get("k8s.container.restart_count")
        .map(|count| count.to_text().parse::<u32>());
    let is_run = |status: &&ContainerStatus| {
        restarts
            .as_ref()
            .is_none_or(|count| *count == Ok(status.restart_count))
    };
    if let Some(status) = status.filter(is_run) {
        found.push(("container.id", AnyValue::text(id_of(status))));
        if let Some(digest) = canonical(&status.image_id) {
            found.push((
                "container.image.repo_digests",
                AnyValue::list([AnyValue::text(&digest)]),
            ));
        }
    }
    for (name, value) in found.into_iter().filter(|(name, _)| rules.wants(name)) {
        if !value.to_text().is_empty() && resource.text(name).is_none_or(|text| text.is_empty()) {
            resource.set(name, value);
        }
    }
}

/// Returns the ID without the runtime in front of it.
pub(super) fn id_of(status: &ContainerStatus) -> &str {
    status
        .container_id
        .split_once("://")
        .map_or(&status.container_id, |(_, id)| id)
}

/// The parts of an image's reference.
struct Image<'i> {
    repository: &'i str,
    tag: Option<&'i str>,
    digest: Option<&'i str>,
}

impl<'i> Image<'i> {
    fn parse(image: &'i str) -> Option<Self> {
        let (image, digest) = image
            .split_once('@')
            .map_or((image, None), |(name, digest)| (name, Some(digest)));
        // A colon in front of a slash belongs to the registry's port.
        let tagged = image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
        let (repository, tag) = tagged.map_or((image, None), |(name, tag)| (name, Some(tag)));
        (!repository.is_empty()).then_some(Image {
            repository,
            tag,
            digest,
        })
    }

    /// Returns the version of the service, as the conventions derive it from an image.
    fn version(&self) -> Option<String> {
        match (self.tag, self.digest) {
            (Some(tag), Some(digest)) => Some(format!("{tag}@{digest}")),
            (Some(version), None) | (None, Some(version)) => Some(version.to_owned()),
            (None, None) => None,
        }
    }
}

/// Returns the full reference of an image with a digest.
fn canonical(image: &str) -> Option<String> {
    let (name, _) = image
        .split_once('@')
        .filter(|(name, _)| !name.contains("://"))?;
    let registry = name.split_once('/').map(|(registry, _)| registry);
    Some(match registry {
        Some(registry) if registry.contains(['.', ':']) || registry == "localhost" => {
            image.to_owned()
        }
        Some(_) => format!("docker.io/{image}"),
        None => format!("docker.io/library/{image}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_of_images_have_a_repository_a_tag_and_a_digest() {
        let check = |image: &str, repository: &str, tag: Option<&str>, version: Option<&str>| {
            let parsed = Image::parse(image).unwrap();
            assert_eq!(
                (parsed.repository, parsed.tag),
                (repository, tag),
                "{image}"
            );
            assert_eq!(parsed.version().as_deref(), version, "{image}");
        };
        check("nginx", "nginx", None, None);
        check("nginx:1.27", "nginx", Some("1.27"), Some("1.27"));
        check("host:5000/a/b", "host:5000/a/b", None, None);
        check(
            "host:5000/a/b:v2@sha256:ab",
            "host:5000/a/b",
            Some("v2"),
            Some("v2@sha256:ab"),
        );
        check("a@sha256:ab", "a", None, Some("sha256:ab"));
        assert!(Image::parse("").is_none());
        assert_eq!(
            canonical("nginx@sha256:ab").as_deref(),
            Some("docker.io/library/nginx@sha256:ab")
        );
        assert_eq!(
            canonical("ghcr.io/a/b@sha256:ab").as_deref(),
            Some("ghcr.io/a/b@sha256:ab")
        );
        assert_eq!(canonical("docker-pullable://a@sha256:ab"), None);
        assert_eq!(canonical("sha256:ab"), None);
    }
}
