package org.apache.kafka.connect.runtime;

import io.millrace.connector.v1.ReadSecretRequest;
import io.millrace.connector.v1.ReadSecretResponse;
import java.lang.reflect.Field;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.common.config.ConfigData;
import org.apache.kafka.common.config.provider.ConfigProvider;
import org.apache.kafka.connect.runtime.isolation.LoaderSwap;
import org.apache.kafka.connect.runtime.isolation.PluginDesc;
import org.apache.kafka.connect.runtime.isolation.PluginScanResult;
import org.apache.kafka.connect.runtime.isolation.Plugins;

/** Providers runs config providers: one instance for each class and settings, until the host ends. */
final class Providers {
    private final Plugins plugins;
    private final Map<List<Object>, ConfigProvider> started = new HashMap<>(); // guarded by this

    Providers(Plugins plugins) {
        this.plugins = plugins;
    }

    /** Returns the providers of plugin.path and of the host. Plugins has no method for them. */
    Set<PluginDesc<ConfigProvider>> classes() {
        try {
            Field f = Plugins.class.getDeclaredField("scanResult");
            f.setAccessible(true);
            return ((PluginScanResult) f.get(plugins)).configProviders();
        } catch (ReflectiveOperationException e) {
            throw new IllegalStateException("this version of Kafka Connect is not the one that the host was made for", e);
        }
    }

    ReadSecretResponse read(ReadSecretRequest request) throws Exception {
        ConfigProvider provider = start(request.getProvider(), request.getConfigMap());
        ReadSecretResponse.Builder out = ReadSecretResponse.newBuilder();
        if (request.hasKey()) {
            try (LoaderSwap swap = plugins.withClassLoader(provider.getClass().getClassLoader())) {
                ConfigData data = provider.get(request.getPath(), Set.of(request.getKey()));
                String value = data.data().get(request.getKey());
                if (data.ttl() != null) {
                    out.setTtlMs(data.ttl());
                }
                if (value != null) {
                    out.setValue(value);
                }
            }
        }
        return out.build();
    }

    private synchronized ConfigProvider start(String name, Map<String, String> settings) throws Exception {
        List<Object> id = List.of(name, Map.copyOf(settings));
        if (!started.containsKey(id)) {
            PluginDesc<ConfigProvider> newest = classes().stream().filter(p -> p.className().equals(name)).reduce((a, b) -> b)
                .orElseThrow(() -> new IllegalArgumentException("no plugin in plugin.path has the config provider " + name));
            try (LoaderSwap swap = plugins.withClassLoader(newest.loader())) {
                ConfigProvider provider = newest.pluginClass().getDeclaredConstructor().newInstance();
                provider.configure(new HashMap<>(settings));
                started.put(id, provider);
            }
        }
        return started.get(id);
    }
}
