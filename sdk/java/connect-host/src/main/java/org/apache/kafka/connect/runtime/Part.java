package org.apache.kafka.connect.runtime;

import com.google.protobuf.ByteString;
import io.millrace.connector.v1.OpenPart;
import io.millrace.connector.v1.PartHeader;
import io.millrace.connector.v1.PartRecord;
import io.millrace.connector.v1.PartResult;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import java.util.function.Function;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.connect.connector.ConnectRecord;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.header.ConnectHeaders;
import org.apache.kafka.connect.header.Header;
import org.apache.kafka.connect.json.JsonConverter;
import org.apache.kafka.connect.runtime.isolation.PluginUtils;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.storage.Converter;
import org.apache.kafka.connect.storage.HeaderConverter;
import org.apache.kafka.connect.storage.SimpleHeaderConverter;
import org.apache.kafka.connect.transforms.Transformation;
import org.apache.kafka.connect.transforms.predicates.Predicate;
import org.apache.kafka.connect.util.ConnectorTaskId;

/** Part is an instance of a converter, transform or predicate. The thread that makes it gets the plugin's loader. */
@SuppressWarnings({"rawtypes", "unchecked"}) // only the connector's kind tells the type of the records
final class Part implements AutoCloseable {
    private final OpenPart open;
    private final Converter bridge;
    private final HeaderConverter simple = new SimpleHeaderConverter();
    private final Plugin<?> plugin;
    private final Function<PartRecord, PartResult> work;

    Part(Host host, OpenPart open, ConnectorTaskId id) throws Exception {
        this.open = open;
        bridge = new Bridge(host.plugins.newInternalConverter(
            false, JsonConverter.class.getName(), Map.of("replace.null.with.default", "false")));
        Map<String, String> settings = new HashMap<>(open.getConfigMap());
        var version = PluginUtils.connectorVersionRequirement(settings.remove("plugin.version"));
        Object instance = host.plugins.newPlugin(open.getName(), version);
        Thread.currentThread().setContextClassLoader(instance.getClass().getClassLoader());
        switch (open.getKind()) {
            case KIND_TRANSFORMATION -> {
                Transformation t = (Transformation) instance;
                t.configure(settings);
                plugin = host.metrics.wrap(t, id, open.getName());
                work = r -> transform(t, r);
            }
            case KIND_PREDICATE -> {
                Predicate p = (Predicate) instance;
                p.configure(settings);
                plugin = host.metrics.wrap(p, id, open.getName());
                work = r -> p.test(record(r)) ? unchanged(r).build() : PartResult.getDefaultInstance();
            }
            case KIND_CONVERTER -> {
                Converter c = (Converter) instance;
                c.configure(settings, open.getKey());
                plugin = host.metrics.wrap(c, id, open.getKey());
                work = r -> convert(c, r);
            }
            case KIND_HEADER_CONVERTER -> {
                HeaderConverter c = (HeaderConverter) instance;
                settings.put("converter.type", "header");
                c.configure(settings);
                plugin = host.metrics.wrap(c, id);
                work = r -> convertHeaders(c, r);
            }
            default -> throw new IllegalArgumentException(open.getName() + " is no converter, transform or predicate");
        }
    }

    PartResult apply(PartRecord r) {
        return work.apply(r);
    }

    @Override
    public void close() throws Exception {
        plugin.close();
    }

    private ConnectRecord record(PartRecord r) {
        SchemaAndValue key = read(r.hasKey(), r.getKey());
        SchemaAndValue value = read(r.hasValue(), r.getValue());
        ConnectHeaders headers = new ConnectHeaders();
        r.getHeadersList().forEach(h -> headers.add(h.getKey(), read(h.hasJson(), h.getJson())));
        Long time = r.hasTimestampMs() ? r.getTimestampMs() : null;
        if (open.getSource()) {
            return new SourceRecord(Map.of(), Map.of(), r.getTopic(), r.hasPartition() ? r.getPartition() : null,
                key.schema(), key.value(), value.schema(), value.value(), time, headers);
        }
        return new SinkRecord(r.getTopic(), r.getPartition(), key.schema(), key.value(), value.schema(), value.value(),
            r.getOffset(), time, TimestampType.CREATE_TIME, headers);
    }

    private PartResult transform(Transformation t, PartRecord request) {
        ConnectRecord<?> in = record(request);
        List<Header> before = new ArrayList<>();
        in.headers().forEach(before::add);
        // Compared as JSON, because a transform may change a struct or map in place.
        byte[] key = write(in.keySchema(), in.key());
        byte[] value = write(in.valueSchema(), in.value());
        ConnectRecord<?> r = t.apply(in);
        if (r == null) {
            return PartResult.getDefaultInstance();
        }
        PartResult.Builder out = PartResult.newBuilder();
        PartRecord.Builder b = out.getRecordBuilder().setTopic(r.topic());
        if (r.kafkaPartition() != null) {
            b.setPartition(r.kafkaPartition());
        }
        if (r.timestamp() != null) {
            b.setTimestampMs(r.timestamp());
        }
        byte[] newKey = write(r.keySchema(), r.key());
        byte[] newValue = write(r.valueSchema(), r.value());
        out.setSameKey(Arrays.equals(key, newKey)).setSameValue(Arrays.equals(value, newValue));
        set(b::setKey, out.getSameKey() ? null : newKey);
        set(b::setValue, out.getSameValue() ? null : newValue);
        for (Header h : r.headers()) {
            int at = before.indexOf(h);
            b.addHeaders(at >= 0 ? PartHeader.newBuilder().setSame(at) : header(h.key(), h.schema(), h.value()));
        }
        return out.build();
    }

    private PartResult convert(Converter c, PartRecord r) {
        RecordHeaders headers = new RecordHeaders();
        r.getHeadersList().forEach(h -> headers.add(h.getKey(), bytes(h.hasValue(), h.getValue())));
        List<?> before = List.of(headers.toArray());
        byte[] data = open.getKey() ? bytes(r.hasKey(), r.getKey()) : bytes(r.hasValue(), r.getValue());
        if (open.getSource()) {
            SchemaAndValue v = bridge.toConnectData("", data);
            data = c.fromConnectData(r.getTopic(), headers, v.schema(), v.value());
        } else {
            SchemaAndValue v = c.toConnectData(r.getTopic(), headers, data);
            data = write(v.schema(), v.value());
        }
        PartResult.Builder out = unchanged(r).setSameKey(!open.getKey()).setSameValue(open.getKey());
        PartRecord.Builder b = out.getRecordBuilder().clearHeaders();
        set(open.getKey() ? b::setKey : b::setValue, data);
        for (var h : headers) { // some converters keep the id of the schema there
            PartHeader.Builder x = b.addHeadersBuilder();
            int at = before.indexOf(h);
            if (at >= 0) {
                x.setSame(at);
            } else {
                set(x.setKey(h.key())::setValue, h.value());
            }
        }
        return out.build();
    }

    private PartResult convertHeaders(HeaderConverter c, PartRecord r) {
        PartResult.Builder out = unchanged(r);
        PartRecord.Builder b = out.getRecordBuilder().clearHeaders();
        for (PartHeader h : r.getHeadersList()) {
            if (open.getSource()) {
                SchemaAndValue v = read(h.hasJson(), h.getJson());
                byte[] data = c.fromConnectHeader(r.getTopic(), h.getKey(), v.schema(), v.value());
                set(b.addHeadersBuilder().setKey(h.getKey())::setValue, data);
            } else {
                SchemaAndValue v = c.toConnectHeader(r.getTopic(), h.getKey(), bytes(h.hasValue(), h.getValue()));
                b.addHeaders(header(h.getKey(), v.schema(), v.value()));
            }
        }
        return out.build();
    }

    private static PartResult.Builder unchanged(PartRecord r) {
        PartRecord.Builder b = r.toBuilder().clearKey().clearValue().clearHeaders();
        for (int i = 0; i < r.getHeadersCount(); i++) {
            b.addHeadersBuilder().setSame(i);
        }
        return PartResult.newBuilder().setRecord(b).setSameKey(true).setSameValue(true);
    }

    private PartHeader.Builder header(String key, Schema schema, Object value) {
        PartHeader.Builder h = PartHeader.newBuilder().setKey(key);
        set(h::setValue, simple.fromConnectHeader("", key, schema, value));
        set(h::setJson, write(schema, value));
        return h;
    }

    private SchemaAndValue read(boolean present, ByteString json) {
        return bridge.toConnectData("", bytes(present, json));
    }

    /** Returns null for a null of any schema, so that a tombstone stays one. */
    private byte[] write(Schema schema, Object value) {
        return value == null ? null : bridge.fromConnectData("", schema, value);
    }

    private static byte[] bytes(boolean present, ByteString b) {
        return present ? b.toByteArray() : null;
    }

    private static void set(Consumer<ByteString> field, byte[] value) {
        if (value != null) {
            field.accept(ByteString.copyFrom(value));
        }
    }
}
