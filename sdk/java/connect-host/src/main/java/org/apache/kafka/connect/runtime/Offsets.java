package org.apache.kafka.connect.runtime;

import com.fasterxml.jackson.databind.JsonNode;
import io.millrace.connector.v1.ReadOffsets;
import io.millrace.connector.v1.SourceOffset;
import io.millrace.connector.v1.StoredOffsets;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Consumer;
import org.apache.kafka.connect.errors.ConnectException;
import org.apache.kafka.connect.errors.RetriableException;
import org.apache.kafka.connect.storage.ConnectorOffsetBackingStore;
import org.apache.kafka.connect.storage.OffsetBackingStore;
import org.apache.kafka.connect.util.Callback;
import org.apache.kafka.connect.util.LoggingContext;

/** Offsets is a connector's store of source offsets: it asks Millrace for them, and hands over what is to be stored. */
final class Offsets implements OffsetBackingStore {
    private final Consumer<ReadOffsets> ask;
    private final Consumer<List<SourceOffset>> store;
    private final AtomicLong ids = new AtomicLong();
    private final Map<Long, Question> open = new ConcurrentHashMap<>();
    private volatile boolean closed;

    private record Question(List<ByteBuffer> keys, CompletableFuture<Map<ByteBuffer, ByteBuffer>> answer) {}

    Offsets(Consumer<ReadOffsets> ask, Consumer<List<SourceOffset>> store) {
        this.ask = ask;
        this.store = store;
    }

    /** The store in the form that Connect's tasks want. */
    ConnectorOffsetBackingStore of(String connector) {
        // The topic's name serves to refuse records for it. Millrace's topics are its own matter.
        return ConnectorOffsetBackingStore.withOnlyWorkerStore(() -> LoggingContext.forConnector(connector), this, "");
    }

    @Override
    public Future<Map<ByteBuffer, ByteBuffer>> get(Collection<ByteBuffer> keys) {
        long id = ids.incrementAndGet();
        Question q = new Question(new ArrayList<>(keys), new CompletableFuture<>());
        open.put(id, q);
        ReadOffsets.Builder r = ReadOffsets.newBuilder().setId(id);
        q.keys.forEach(k -> r.addPartitions(partition(k)));
        ask.accept(r.build());
        if (closed) {
            close();
        }
        return q.answer;
    }

    /** Takes Millrace's answer. */
    void answer(StoredOffsets a) {
        Question q = open.remove(a.getId());
        if (q == null) {
            return;
        }
        if (!a.getError().isEmpty()) {
            q.answer.completeExceptionally(new RetriableException("cannot read the stored offsets: " + a.getError()));
            return;
        }
        Map<ByteBuffer, ByteBuffer> found = new HashMap<>();
        for (int i = 0; i < q.keys.size(); i++) {
            SourceOffset o = a.getOffsets(i);
            if (o.hasPosition()) {
                found.put(q.keys.get(i), ByteBuffer.wrap(o.getPosition().getBytes(StandardCharsets.UTF_8)));
            }
        }
        q.answer.complete(found);
    }

    /** Lets those go who wait for answers that will not come, now and later. */
    void close() {
        closed = true;
        open.values().removeIf(q -> {
            q.answer.completeExceptionally(new ConnectException("the task was stopped while it read its offsets"));
            return true;
        });
    }

    @Override
    public Future<Void> set(Map<ByteBuffer, ByteBuffer> values, Callback<Void> done) {
        List<SourceOffset> out = new ArrayList<>();
        values.forEach((k, v) -> {
            SourceOffset.Builder o = SourceOffset.newBuilder().setPartition(partition(k));
            if (v != null) {
                o.setPosition(StandardCharsets.UTF_8.decode(v.duplicate()).toString());
            }
            out.add(o.build());
        });
        store.accept(out);
        done.onCompletion(null, null);
        return CompletableFuture.completedFuture(null);
    }

    /** A key is ["connector",{partition}]. */
    private static String partition(ByteBuffer key) {
        try {
            JsonNode pair = Host.JSON.readTree(StandardCharsets.UTF_8.decode(key.duplicate()).toString());
            return pair.get(1).toString();
        } catch (IOException e) {
            throw new ConnectException("cannot read the source partition of an offset", e);
        }
    }

    @Override
    public void start() {}

    @Override
    public void stop() {}

    @Override
    public Set<Map<String, Object>> connectorPartitions(String connector) {
        return Set.of();
    }

    @Override
    public void configure(WorkerConfig config) {}
}
