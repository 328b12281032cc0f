package org.apache.kafka.connect.runtime;

import com.google.protobuf.ByteString;
import com.google.protobuf.UnsafeByteOperations;
import io.grpc.stub.StreamObserver;
import io.millrace.connector.v1.Committed;
import io.millrace.connector.v1.Header;
import io.millrace.connector.v1.Open;
import io.millrace.connector.v1.Opened;
import io.millrace.connector.v1.Record;
import io.millrace.connector.v1.SourceBatch;
import io.millrace.connector.v1.SourceOffset;
import io.millrace.connector.v1.SourceRequest;
import io.millrace.connector.v1.SourceResponse;
import io.millrace.connector.v1.Written;
import io.millrace.host.Failures;
import io.millrace.host.Out;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.connect.errors.ConnectException;
import org.apache.kafka.connect.runtime.errors.LogReporter;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;
import org.apache.kafka.connect.storage.ConnectorOffsetBackingStore;
import org.apache.kafka.connect.storage.OffsetStorageReaderImpl;
import org.apache.kafka.connect.storage.OffsetStorageWriter;

/**
 * SourceStream runs a source task in Connect's exactly-once loop, whose producer and offset store are this stream: records and offsets go to
 * Millrace, which commits them together, and the loop waits for that.
 */
public final class SourceStream implements StreamObserver<SourceRequest> {
    private static final int FRAME_BYTES = 100_000;

    private final Host host;
    private final Out<SourceResponse> out;
    private final Offsets offsets;
    private final TaskRun run;

    // Owned by the task's thread.
    private SourceBatch.Builder batch = SourceBatch.newBuilder();
    private int bytes;
    /** The connector may abort a transaction, so nothing of it may leave before its end. */
    private boolean mayAbort;

    /** The records of the transaction, if the task wants to know where they were written; otherwise null. */
    private List<Unplaced> unplaced;

    private record Unplaced(Callback done, String topic, int keyBytes, int valueBytes) {}

    private final List<Written> written = new ArrayList<>(); // of the transaction; guarded by this
    private long sent; // id of the last batch; guarded by this
    private long committed; // id of the last durable batch; guarded by this

    public SourceStream(Host host, StreamObserver<SourceResponse> to) {
        this.host = host;
        out = new Out<>(to, this::abandon);
        offsets = new Offsets(q -> out.post(SourceResponse.newBuilder().setReadOffsets(q).build()), this::store);
        run = new TaskRun(
            host,
            () -> out.send(SourceResponse.newBuilder().setOpened(Opened.newBuilder().setWantsWritten(unplaced != null)).build()),
            e -> out.post(SourceResponse.newBuilder().setFailure(Failures.of(e)).build()),
            out::end) {
            @Override
            WorkerTask<?, ?> build(Open open) throws Exception {
                return task(open);
            }
        };
    }

    @Override
    public void onNext(SourceRequest r) { // must not wait: gRPC brings the news of a stream one after the other
        switch (r.getKindCase()) {
            case OPEN -> run.start(r.getOpen());
            case OFFSETS -> offsets.answer(r.getOffsets());
            case COMMITTED -> committed(r.getCommitted());
            case STOP -> stop();
            case KIND_NOT_SET -> { }
        }
    }

    @Override
    public void onError(Throwable e) {
        abandon();
    }

    @Override
    public void onCompleted() {
        abandon();
    }

    /** Stops the task when Millrace has left, so that no more answers come. */
    private void abandon() {
        stop();
        offsets.close();
    }

    /** Asks the task to stop. Millrace still answers its questions for offsets. */
    private void stop() {
        run.stop();
        synchronized (this) {
            notifyAll();
        }
    }

    private synchronized void committed(Committed c) {
        committed = c.getId();
        written.addAll(c.getWrittenList());
        notifyAll();
    }

    private ExactlyOnceWorkerSourceTask task(Open open) throws Exception {
        Parts<SourceRecord, SourceRecord> p = new Parts<>(host, open);
        SourceConnectorConfig config = new SourceConnectorConfig(host.plugins, p.connector, false);
        mayAbort = config.transactionBoundary() == SourceTask.TransactionBoundary.CONNECTOR;
        if (p.task.getClass().getMethod("commitRecord", SourceRecord.class, RecordMetadata.class).getDeclaringClass() != SourceTask.class) {
            unplaced = new ArrayList<>();
        }
        ConnectorOffsetBackingStore store = offsets.of(p.id.connector());
        ExactlyOnceWorkerSourceTask task = new ExactlyOnceWorkerSourceTask(
            p.id, (SourceTask) p.task, run, TargetState.STARTED, p.key, p.value, p.header, p.transforms, producer(), null, null,
            new OffsetStorageReaderImpl(store, p.id.connector(), host.offsetKeys, host.offsetValues),
            new OffsetStorageWriter(store, p.id.connector(), host.offsetKeys, host.offsetValues),
            store, host.config, p.state, host.metrics, p.errors, p.loader, Time.SYSTEM, p.retry, host.statuses, config, Runnable::run,
            () -> { }, () -> { }, () -> List.of(new LogReporter.Source(p.id, config, p.errors)), p.metadata, host.plugins.safeLoaderSwapper());
        task.initialize(p.taskConfig);
        return task;
    }

    /** The interface has many methods, and more with each version of Kafka. Connect calls these few. */
    @SuppressWarnings("unchecked")
    private Producer<byte[], byte[]> producer() {
        return (Producer<byte[], byte[]>) Proxy.newProxyInstance(
            getClass().getClassLoader(), new Class<?>[] {Producer.class}, (Object self, Method m, Object[] args) -> {
                switch (m.getName()) {
                    case "send" -> send((ProducerRecord<byte[], byte[]>) args[0], (Callback) args[1]);
                    case "commitTransaction" -> commit();
                    case "abortTransaction" -> abort();
                    case "initTransactions", "beginTransaction", "flush", "close" -> { }
                    default -> throw new UnsupportedOperationException("Producer." + m.getName());
                }
                return null;
            });
    }

    private void send(ProducerRecord<byte[], byte[]> r, Callback done) {
        Record.Builder b = Record.newBuilder().setTopic(r.topic());
        if (r.partition() != null) {
            b.setPartition(r.partition());
        }
        if (r.key() != null) {
            b.setKey(wrap(r.key()));
            bytes += r.key().length;
        }
        if (r.value() != null) {
            b.setValue(wrap(r.value()));
            bytes += r.value().length;
        }
        if (r.timestamp() != null) {
            b.setTimestampMs(r.timestamp()).setKeepTime(true); // as Kafka Connect
        }
        r.headers().forEach(h -> {
            Header.Builder x = Header.newBuilder().setKey(h.key());
            if (h.value() != null) {
                x.setValue(wrap(h.value()));
                bytes += h.value().length;
            }
            b.addHeaders(x);
        });
        batch.addRecords(b);
        bytes += 50; // what an empty record takes
        if (unplaced != null) {
            unplaced.add(new Unplaced(done, r.topic(), r.key() == null ? -1 : r.key().length, r.value() == null ? -1 : r.value().length));
        } else {
            done.onCompletion(nowhere(r.topic()), null); // Connect tells the task only after the commit
        }
        if (bytes >= FRAME_BYTES && !mayAbort) {
            flush(false);
        }
    }

    /** Converters make new arrays for each record, so these need no copy. */
    private static ByteString wrap(byte[] b) {
        return UnsafeByteOperations.unsafeWrap(b);
    }

    private void store(List<SourceOffset> places) {
        batch.addAllOffsets(places);
    }

    private static RecordMetadata nowhere(String topic) {
        return new RecordMetadata(new TopicPartition(topic, -1), -1, -1, -1, -1, -1);
    }

    private void abort() {
        clear();
        if (unplaced != null) {
            unplaced.forEach(r -> r.done.onCompletion(nowhere(r.topic), null));
            unplaced.clear();
        }
    }

    private void clear() {
        batch = SourceBatch.newBuilder();
        bytes = 0;
    }

    private void flush(boolean ends) {
        synchronized (this) {
            batch.setId(++sent);
        }
        SourceBatch b = batch.setEnds(ends).build();
        clear();
        out.send(SourceResponse.newBuilder().setBatch(b).build());
    }

    private void commit() throws InterruptedException {
        flush(true);
        synchronized (this) {
            while (committed < sent && !run.stopped()) {
                wait();
            }
            if (committed < sent) {
                throw new ConnectException("the task was stopped before its last records were committed; they will be read again");
            }
            if (unplaced != null) {
                place();
            }
        }
    }

    /** Tells Connect's loop where the transaction's records are. It calls commitRecord with that after the commit. */
    private void place() {
        Iterator<Unplaced> records = unplaced.iterator();
        for (Written w : written) {
            TopicPartition tp = new TopicPartition(w.getTopic(), w.getPartition());
            for (int i = 0; i < w.getCount(); i++) {
                Unplaced r = records.next();
                r.done.onCompletion(
                    w.getTopic().isEmpty() ? null : new RecordMetadata(tp, w.getOffset(), i, w.getTimestampMs(), r.keyBytes, r.valueBytes), null);
            }
        }
        written.clear();
        unplaced.clear();
    }
}
