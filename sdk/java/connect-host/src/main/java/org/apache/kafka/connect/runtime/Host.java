package org.apache.kafka.connect.runtime;

import com.fasterxml.jackson.core.type.TypeReference;
import com.fasterxml.jackson.databind.ObjectMapper;
import io.millrace.connector.v1.CheckOffsetsRequest;
import io.millrace.connector.v1.CheckOffsetsResponse;
import io.millrace.connector.v1.CheckedKey;
import io.millrace.connector.v1.ConfigKey;
import io.millrace.connector.v1.DescribeResponse;
import io.millrace.connector.v1.Kind;
import io.millrace.connector.v1.Planning;
import io.millrace.connector.v1.ReadSecretRequest;
import io.millrace.connector.v1.ReadSecretResponse;
import io.millrace.connector.v1.SourceOffset;
import io.millrace.connector.v1.ValidateResponse;
import io.millrace.host.Failures;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.connect.connector.Connector;
import org.apache.kafka.connect.connector.policy.AllConnectorClientConfigOverridePolicy;
import org.apache.kafka.connect.json.JsonConverter;
import org.apache.kafka.connect.runtime.isolation.LoaderSwap;
import org.apache.kafka.connect.runtime.isolation.PluginDesc;
import org.apache.kafka.connect.runtime.isolation.PluginUtils;
import org.apache.kafka.connect.runtime.isolation.Plugins;
import org.apache.kafka.connect.runtime.rest.entities.ConfigInfo;
import org.apache.kafka.connect.runtime.rest.entities.ConfigInfos;
import org.apache.kafka.connect.runtime.rest.entities.ConfigKeyInfo;
import org.apache.kafka.connect.runtime.standalone.StandaloneConfig;
import org.apache.kafka.connect.runtime.standalone.StandaloneHerder;
import org.apache.kafka.connect.sink.SinkConnector;
import org.apache.kafka.connect.source.ConnectorTransactionBoundaries;
import org.apache.kafka.connect.source.ExactlyOnceSupport;
import org.apache.kafka.connect.source.SourceConnector;
import org.apache.kafka.connect.storage.Converter;
import org.apache.kafka.connect.storage.MemoryOffsetBackingStore;
import org.apache.kafka.connect.storage.MemoryStatusBackingStore;
import org.apache.kafka.connect.storage.StatusBackingStore;
import org.apache.kafka.connect.util.FutureCallback;
import org.apache.kafka.connect.util.SinkUtils;

/**
 * Host is what all connectors and tasks of the process share: the plugins, and a worker of Kafka Connect's that runs nothing itself.
 *
 * <p>It lies in this package, as all that touches Connect's runtime, because many of the classes there are visible to no others.
 */
public final class Host {
    static final ObjectMapper JSON = new ObjectMapper();

    private static final int VALIDATE_SECONDS = 90; // as long as a request to Kafka Connect's REST may take

    final Plugins plugins;
    final WorkerConfig config;
    final ConnectMetrics metrics;
    final StatusBackingStore statuses = new MemoryStatusBackingStore();
    /** Offsets are JSON without schemas, whatever converters a connector has. */
    final Converter offsetKeys;
    final Converter offsetValues;

    private final StandaloneHerder herder;
    private final Providers providers;

    /** settings are those of a Connect worker: plugin.path, the default converters and so on. */
    public Host(Map<String, String> settings) {
        plugins = new Plugins(settings);
        plugins.compareAndSwapWithDelegatingLoader();
        providers = new Providers(plugins);
        config = new StandaloneConfig(settings) {
            @Override
            public String kafkaClusterId() {
                return ""; // it would ask the brokers, which Millrace alone talks to
            }
        };
        var policy = new AllConnectorClientConfigOverridePolicy();
        Worker worker = new Worker("millrace", Time.SYSTEM, plugins, config, new NoOffsets(), policy);
        metrics = worker.metrics();
        herder = new StandaloneHerder(worker, "", policy);
        Map<String, String> plain = Map.of("schemas.enable", "false");
        offsetKeys = plugins.newInternalConverter(true, JsonConverter.class.getName(), plain);
        offsetValues = plugins.newInternalConverter(false, JsonConverter.class.getName(), plain);
    }

    /** The worker's own store, which nothing uses: each task has one that asks Millrace. */
    private static final class NoOffsets extends MemoryOffsetBackingStore {
        @Override
        public Set<Map<String, Object>> connectorPartitions(String connector) {
            return Set.of();
        }
    }

    /** Lists the classes of plugin.path. Those that come with the host are left out. */
    public DescribeResponse describe() {
        DescribeResponse.Builder out = DescribeResponse.newBuilder();
        add(out, Kind.KIND_SOURCE, plugins.sourceConnectors());
        add(out, Kind.KIND_SINK, plugins.sinkConnectors());
        add(out, Kind.KIND_CONVERTER, plugins.converters());
        add(out, Kind.KIND_HEADER_CONVERTER, plugins.headerConverters());
        add(out, Kind.KIND_TRANSFORMATION, plugins.transformations());
        add(out, Kind.KIND_PREDICATE, plugins.predicates());
        add(out, Kind.KIND_CONFIG_PROVIDER, providers.classes());
        return out.build();
    }

    private void add(DescribeResponse.Builder out, Kind kind, Set<? extends PluginDesc<?>> found) {
        for (PluginDesc<?> p : found) {
            if (p.location().equals("classpath")) {
                continue;
            }
            var c = io.millrace.connector.v1.Class.newBuilder()
                .setName(p.className()).setKind(kind).setVersion(p.version()).setOrigin(p.location());
            if (kind == Kind.KIND_SOURCE || kind == Kind.KIND_SINK) {
                c.setConverts(true).setPlanning(Planning.PLANNING_LIVE);
            }
            if (kind == Kind.KIND_CONFIG_PROVIDER) { // it declares no keys
                out.addClasses(c);
                continue;
            }
            try {
                var version = PluginUtils.connectorVersionRequirement("undefined".equals(p.version()) ? null : "[" + p.version() + "]");
                herder.connectorPluginConfig(p.className(), version).forEach(k -> c.addConfig(key(k)));
            } catch (Throwable e) { // a class that lacks another one must not hide the rest
                System.err.println("cannot read the config keys of " + p.className() + ": " + Failures.message(e));
            }
            out.addClasses(c);
        }
    }

    private static ConfigKey key(ConfigKeyInfo k) {
        var out = ConfigKey.newBuilder()
            .setName(k.name()).setType(k.type()).setDoc(text(k.documentation())).setRequired(k.required()).setImportance(k.importance())
            .setGroup(text(k.group())).setOrderInGroup(k.orderInGroup()).setWidth(k.width()).setDisplayName(text(k.displayName()))
            .addAllDependents(k.dependents());
        if (k.defaultValue() != null) {
            out.setDefaultValue(k.defaultValue());
        }
        return out.build();
    }

    private static String text(String s) {
        return s == null ? "" : s;
    }

    /** Checks a config as Kafka Connect does. */
    public ValidateResponse validate(Map<String, String> given) throws Exception {
        Map<String, String> props = new HashMap<>(given);
        FutureCallback<ConfigInfos> done = new FutureCallback<>();
        herder.validateConnectorConfig(props, done, false);
        ValidateResponse.Builder out = ValidateResponse.newBuilder();
        Map<String, List<String>> more = exactlyOnce(props);
        for (ConfigInfo i : done.get(VALIDATE_SECONDS, TimeUnit.SECONDS).configs()) {
            var v = i.configValue();
            var k = CheckedKey.newBuilder().setName(v.name()).addAllRecommended(v.recommendedValues()).setVisible(v.visible())
                .addAllErrors(v.errors()).addAllErrors(more.getOrDefault(v.name(), List.of()));
            if (v.value() != null) {
                k.setValue(v.value());
            }
            if (i.configKey() != null) {
                k.setDefinition(key(i.configKey()));
            }
            out.addKeys(k);
        }
        return out.build();
    }

    /** What a distributed worker checks besides: whether a source can do what is required of it. */
    private Map<String, List<String>> exactlyOnce(Map<String, String> props) {
        Map<String, List<String>> out = new HashMap<>();
        if (!(connector(props) instanceof SourceConnector source)) {
            return out;
        }
        try (LoaderSwap swap = plugins.withClassLoader(source.getClass().getClassLoader())) {
            if ("required".equalsIgnoreCase(props.get("exactly.once.support")) && source.exactlyOnceSupport(props) != ExactlyOnceSupport.SUPPORTED) {
                out.put("exactly.once.support", List.of(
                    "The connector does not say that it supports exactly-once semantics with this configuration: set exactly.once.support to requested"));
            }
            if ("connector".equalsIgnoreCase(props.get("transaction.boundary"))
                && source.canDefineTransactionBoundaries(props) != ConnectorTransactionBoundaries.SUPPORTED) {
                out.put("transaction.boundary", List.of(
                    "The connector does not define transaction boundaries with this configuration: set transaction.boundary to poll or interval"));
            }
        } catch (RuntimeException e) {
            // The config is wrong in other ways, which the validation names.
        }
        return out;
    }

    /** Asks a config provider for a secret. */
    public ReadSecretResponse readSecret(ReadSecretRequest request) throws Exception {
        return providers.read(request);
    }

    /** Passes offsets that somebody wants to store to the connector, which may refuse them. */
    public CheckOffsetsResponse checkOffsets(CheckOffsetsRequest request) throws Exception {
        Map<String, String> props = new HashMap<>(request.getConfigMap());
        Map<Map<String, ?>, Map<String, ?>> offsets = new HashMap<>();
        for (SourceOffset o : request.getOffsetsList()) {
            offsets.put(map(o.getPartition()), o.hasPosition() ? map(o.getPosition()) : null);
        }
        var connector = connector(props);
        try (LoaderSwap swap = plugins.withClassLoader(connector.getClass().getClassLoader())) {
            if (connector instanceof SourceConnector source) {
                source.alterOffsets(props, offsets); // false means that it has no opinion
            } else if (connector instanceof SinkConnector sink) {
                sink.alterOffsets(props, SinkUtils.parseSinkConnectorOffsets(offsets));
            }
        } catch (Exception e) {
            return CheckOffsetsResponse.newBuilder().setError(Failures.message(e)).build();
        }
        return CheckOffsetsResponse.getDefaultInstance();
    }

    private static Map<String, Object> map(String json) throws Exception {
        return JSON.readValue(json, new TypeReference<>() {});
    }

    /** Makes a new instance of a config's connector. */
    Connector connector(Map<String, String> props) {
        try {
            return plugins.newConnector(
                props.get(ConnectorConfig.CONNECTOR_CLASS_CONFIG),
                PluginUtils.connectorVersionRequirement(props.get(ConnectorConfig.CONNECTOR_VERSION)));
        } catch (Exception e) {
            throw new IllegalArgumentException(Failures.message(e), e);
        }
    }

    /** Runs code of a plugin on a thread of its own, with the plugin's class loader. */
    void run(String name, ClassLoader loader, Runnable work) {
        Thread t = new Thread(plugins.withClassLoader(loader, work), name);
        t.setContextClassLoader(plugins.delegatingLoader()); // what the wrapper goes back to at the end
        t.setDaemon(true);
        t.start();
    }
}
