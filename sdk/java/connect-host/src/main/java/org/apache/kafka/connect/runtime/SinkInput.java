package org.apache.kafka.connect.runtime;

import io.millrace.connector.v1.Assigned;
import io.millrace.connector.v1.AssignedPartition;
import io.millrace.connector.v1.Flushed;
import io.millrace.connector.v1.Header;
import io.millrace.connector.v1.Put;
import io.millrace.connector.v1.Record;
import io.millrace.connector.v1.SinkRecords;
import io.millrace.connector.v1.SinkResponse;
import io.millrace.connector.v1.TopicOffset;
import io.millrace.connector.v1.TopicOffsets;
import io.millrace.host.Out;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.LinkedList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.function.Supplier;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.OffsetCommitCallback;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.WakeupException;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.common.record.TimestampType;

/**
 * SinkInput is the consumer of a sink task's loop: it gives the records that Millrace has sent, and reports what the loop commits.
 *
 * <p>The loop commits, polls and puts in turn, on one thread. So what a poll asks for is done when the next one begins, and is answered there.
 */
final class SinkInput {
    private final Out<SinkResponse> out;

    // All below is guarded by this.
    private final List<ConsumerRecord<byte[], byte[]>> waiting = new LinkedList<>();
    private final Map<TopicPartition, Long> positions = new LinkedHashMap<>();
    private final Set<TopicPartition> paused = new HashSet<>();
    private final Map<TopicPartition, Long> durable = new LinkedHashMap<>();
    private ConsumerRebalanceListener listener;
    private Runnable requestCommit;
    private Supplier<ConsumerGroupMetadata> group;
    private List<TopicPartition> fresh; // partitions that the task has not heard of yet
    private boolean opening; // the task hears of them now
    private boolean opened; // Millrace knows where the task begins
    private boolean putting; // Millrace waits for the end of a put
    private boolean whole; // all records of it are here
    private boolean flushAsked;
    private boolean flushing;
    private boolean news; // durable has changed
    private boolean woken;

    SinkInput(Out<SinkResponse> out) {
        this.out = out;
    }

    synchronized void group(Supplier<ConsumerGroupMetadata> metadata) {
        group = metadata;
    }

    synchronized long position(TopicPartition tp) {
        return positions.get(tp);
    }

    synchronized void commits(Runnable request) {
        requestCommit = request;
    }

    // Called by the stream.

    synchronized void assign(Assigned assigned) {
        fresh = new ArrayList<>();
        for (AssignedPartition o : assigned.getPartitionsList()) {
            TopicPartition tp = new TopicPartition(o.getTopic(), o.getPartition());
            fresh.add(tp);
            positions.put(tp, o.getOffset());
        }
        notifyAll();
    }

    synchronized void add(SinkRecords records) {
        putting = true;
        whole = !records.getMore();
        for (Record r : records.getRecordsList()) {
            RecordHeaders headers = new RecordHeaders();
            for (Header h : r.getHeadersList()) {
                headers.add(h.getKey(), h.hasValue() ? h.getValue().toByteArray() : null);
            }
            byte[] key = r.hasKey() ? r.getKey().toByteArray() : null;
            byte[] value = r.hasValue() ? r.getValue().toByteArray() : null;
            waiting.add(!r.getReadFrom().isEmpty() ? new Routed(r, key, value, headers) : new ConsumerRecord<>(
                r.getTopic(), r.getPartition(), r.getOffset(), r.getTimestampMs(), TimestampType.CREATE_TIME,
                size(key), size(value), key, value, headers, Optional.empty()));
        }
        notifyAll();
    }

    private static int size(byte[] b) {
        return b == null ? -1 : b.length;
    }

    /** Routed is a record whose topic Millrace has changed. Its offset belongs to the topic that it was read from. */
    static final class Routed extends ConsumerRecord<byte[], byte[]> {
        final String to;

        Routed(Record r, byte[] key, byte[] value, RecordHeaders headers) {
            super(r.getReadFrom(), r.getPartition(), r.getOffset(), r.getTimestampMs(), TimestampType.CREATE_TIME,
                size(key), size(value), key, value, headers, Optional.empty());
            to = r.getTopic();
        }
    }

    synchronized void flush() {
        flushAsked = true;
        notifyAll();
    }

    // Called by the loop.

    /** A put was successful; the loop puts nothing now and then, too. */
    void delivered() {
        synchronized (this) {
            if (!putting || !whole || !waiting.isEmpty()) {
                return;
            }
            putting = false;
        }
        out.send(SinkResponse.newBuilder().setPut(Put.getDefaultInstance()).build());
    }

    /** Tells Millrace what was done since the last poll. */
    void answer() {
        List<SinkResponse> answers = new ArrayList<>();
        synchronized (this) {
            if (opening) {
                opening = false;
                opened = true;
                answers.add(SinkResponse.newBuilder().setPositions(offsets(positions)).build());
            }
            if (flushing || news) {
                answers.add(SinkResponse.newBuilder().setFlushed(
                    Flushed.newBuilder().addAllOffsets(offsets(durable).getOffsetsList()).setUnasked(!flushing)).build());
                flushing = false;
                news = false;
            }
        }
        answers.forEach(out::post);
    }

    private static TopicOffsets offsets(Map<TopicPartition, Long> of) {
        TopicOffsets.Builder b = TopicOffsets.newBuilder();
        of.forEach((tp, o) -> b.addOffsets(TopicOffset.newBuilder().setTopic(tp.topic()).setPartition(tp.partition()).setOffset(o)));
        return b.build();
    }

    /** The interface has many methods, and more with each version of Kafka. Connect and its tasks call these few. */
    @SuppressWarnings("unchecked")
    Consumer<byte[], byte[]> consumer() {
        return (Consumer<byte[], byte[]>) Proxy.newProxyInstance(getClass().getClassLoader(), new Class<?>[] {Consumer.class}, this::call);
    }

    @SuppressWarnings("unchecked")
    private Object call(Object self, Method m, Object[] args) throws Exception {
        if (m.getName().equals("poll")) {
            return poll((Duration) args[0]);
        }
        synchronized (this) {
            switch (m.getName()) {
                case "subscribe" -> listener = (ConsumerRebalanceListener) args[1];
                case "assignment" -> {
                    return Set.copyOf(positions.keySet());
                }
                case "paused" -> {
                    return Set.copyOf(paused);
                }
                case "position" -> {
                    return positions.get((TopicPartition) args[0]);
                }
                case "pause" -> paused.addAll((Collection<TopicPartition>) args[0]);
                case "resume" -> paused.removeAll((Collection<TopicPartition>) args[0]);
                case "seek" -> seek((TopicPartition) args[0], args[1] instanceof OffsetAndMetadata o ? o.offset() : (Long) args[1]);
                case "commitSync" -> committed((Map<TopicPartition, OffsetAndMetadata>) args[0]);
                case "commitAsync" -> {
                    committed((Map<TopicPartition, OffsetAndMetadata>) args[0]);
                    ((OffsetCommitCallback) args[1]).onComplete((Map<TopicPartition, OffsetAndMetadata>) args[0], null);
                }
                case "groupMetadata" -> {
                    return group.get();
                }
                case "committed" -> {
                    return Map.of(); // Iceberg's task asks in close, to seek there. Here the next task reads the offsets itself
                }
                case "wakeup" -> {
                    woken = true;
                    notifyAll();
                }
                case "close" -> { }
                case "toString" -> {
                    return "the input of a Millrace task";
                }
                default -> throw new UnsupportedOperationException("Consumer." + m.getName());
            }
            return null;
        }
    }

    private void committed(Map<TopicPartition, OffsetAndMetadata> offsets) {
        offsets.forEach((tp, o) -> durable.put(tp, o.offset()));
        news = true;
    }

    /** Before the task has begun, it chooses its place. Later, Millrace has to read again. */
    private void seek(TopicPartition tp, long offset) {
        positions.put(tp, offset);
        if (opened) {
            waiting.clear();
            out.post(SinkResponse.newBuilder().setRewind(offsets(Map.of(tp, offset))).build());
        }
    }

    private ConsumerRecords<byte[], byte[]> poll(Duration timeout) throws InterruptedException {
        answer();
        long until = System.nanoTime() + timeout.toNanos();
        List<TopicPartition> assigned;
        synchronized (this) {
            while (true) {
                if (woken) {
                    woken = false;
                    throw new WakeupException();
                }
                if (fresh != null) {
                    assigned = fresh;
                    fresh = null;
                    opening = true;
                    break;
                }
                if (flushAsked) {
                    flushAsked = false;
                    flushing = true;
                    requestCommit.run();
                    return ConsumerRecords.empty();
                }
                ConsumerRecords<byte[], byte[]> ready = take();
                long left = (until - System.nanoTime()) / 1_000_000;
                if (!ready.isEmpty() || left <= 0) {
                    return ready;
                }
                wait(left);
            }
        }
        listener.onPartitionsAssigned(assigned);
        return ConsumerRecords.empty();
    }

    /** Takes the waiting records of partitions that are not paused. All are while a batch is put again. */
    private ConsumerRecords<byte[], byte[]> take() {
        Map<TopicPartition, List<ConsumerRecord<byte[], byte[]>>> ready = new LinkedHashMap<>();
        Map<TopicPartition, OffsetAndMetadata> next = new HashMap<>();
        for (Iterator<ConsumerRecord<byte[], byte[]>> i = waiting.iterator(); i.hasNext();) {
            ConsumerRecord<byte[], byte[]> r = i.next();
            TopicPartition tp = new TopicPartition(r.topic(), r.partition());
            if (!paused.contains(tp)) {
                ready.computeIfAbsent(tp, x -> new ArrayList<>()).add(r);
                next.put(tp, new OffsetAndMetadata(r.offset() + 1));
                positions.put(tp, r.offset() + 1);
                i.remove();
            }
        }
        return ready.isEmpty() ? ConsumerRecords.empty() : new ConsumerRecords<>(ready, next);
    }
}
