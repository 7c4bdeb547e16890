"""The components that are not timed here. The crate `tidy` takes a note in place of a row."""

from .row import Note

EXPORTERS, KUBERNETES = "`benches/exporters.py` times it", "`benches/kubernetes.py` times it"
VALUE = "handles no data: it exports a value for the configuration"
RULES = "handles no data: it copies alerting rules when they change"

NOTES = [
    Note("discovery.kubernetes", KUBERNETES),
    Note("discovery.relabel", KUBERNETES),
    Note("prometheus.operator.servicemonitors", KUBERNETES),
    Note("prometheus.exporter.postgres", EXPORTERS),
    Note("prometheus.exporter.process", EXPORTERS),
    Note("prometheus.exporter.redis", EXPORTERS),
    Note("prometheus.exporter.statsd", EXPORTERS),
    Note("local.file_match", "`benches/shapes.py globs` times it"),
    Note("prometheus.exporter.mysql", "no benchmark times it yet: it needs a server of MySQL"),
    Note("local.file", VALUE),
    Note("remote.http", VALUE),
    Note("remote.kubernetes.configmap", VALUE),
    Note("remote.kubernetes.secret", VALUE),
    Note("remotecfg", "handles no data: it fetches a configuration, as in the row `reload`"),
    Note("loki.rules.kubernetes", RULES),
    Note("mimir.rules.kubernetes", RULES),
    Note("otelcol.storage.file", "handles no data: other components only name it"),
    Note("logging", "handles no data of users: it writes the agent's own log"),
    Note("tracing", "handles no data of users: it makes spans of the agent's own work"),
]
