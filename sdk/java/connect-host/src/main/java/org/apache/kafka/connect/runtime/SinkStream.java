package org.apache.kafka.connect.runtime;

import com.google.protobuf.ByteString;
import com.google.protobuf.UnsafeByteOperations;
import io.grpc.stub.StreamObserver;
import io.millrace.connector.v1.Header;
import io.millrace.connector.v1.Open;
import io.millrace.connector.v1.Opened;
import io.millrace.connector.v1.Record;
import io.millrace.connector.v1.Rejected;
import io.millrace.connector.v1.SinkRequest;
import io.millrace.connector.v1.SinkResponse;
import io.millrace.host.Failures;
import io.millrace.host.Out;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.connect.errors.ConnectException;
import org.apache.kafka.connect.runtime.errors.ErrorReporter;
import org.apache.kafka.connect.runtime.errors.ProcessingContext;
import org.apache.kafka.connect.runtime.errors.WorkerErrantRecordReporter;
import org.apache.kafka.connect.sink.SinkTask;

/** SinkStream runs a sink task in Connect's loop, whose consumer and dead letter queue are this stream. */
public final class SinkStream implements StreamObserver<SinkRequest>, ErrorReporter<ConsumerRecord<byte[], byte[]>> {
    private final Host host;
    private final Out<SinkResponse> out;
    private final SinkInput input;
    private final TaskRun run;
    private final AtomicLong ids = new AtomicLong();
    private final Map<Long, CompletableFuture<RecordMetadata>> unanswered = new ConcurrentHashMap<>();

    public SinkStream(Host host, StreamObserver<SinkResponse> to) {
        this.host = host;
        out = new Out<>(to, this::stop);
        input = new SinkInput(out);
        run = new TaskRun(
            host,
            () -> out.send(SinkResponse.newBuilder().setOpened(Opened.getDefaultInstance()).build()),
            e -> out.post(SinkResponse.newBuilder().setFailure(Failures.of(e)).build()),
            this::end) {
            @Override
            WorkerTask<?, ?> build(Open open) throws Exception {
                return task(open);
            }
        };
    }

    @Override
    public void onNext(SinkRequest r) { // must not wait: gRPC brings the news of a stream one after the other
        switch (r.getKindCase()) {
            case OPEN -> run.start(r.getOpen());
            case ASSIGNED -> input.assign(r.getAssigned());
            case RECORDS -> input.add(r.getRecords());
            case FLUSH -> input.flush();
            case SKIPPED -> {
                CompletableFuture<RecordMetadata> f = unanswered.remove(r.getSkipped().getId());
                if (f != null) {
                    f.complete(null);
                }
            }
            case STOP -> stop();
            case KIND_NOT_SET -> { }
        }
    }

    @Override
    public void onError(Throwable e) {
        stop();
    }

    @Override
    public void onCompleted() {
        stop();
    }

    private void stop() {
        run.stop();
    }

    private void end() {
        input.answer(); // what the task has committed while it closed
        out.end();
    }

    private WorkerSinkTask task(Open open) throws Exception {
        Parts<ConsumerRecord<byte[], byte[]>, org.apache.kafka.connect.sink.SinkRecord> p = new Parts<>(host, open);
        SinkConnectorConfig config = new SinkConnectorConfig(host.plugins, p.connector);
        String group = p.connector.getOrDefault("consumer.override.group.id", "connect-" + p.id.connector());
        SinkTask plugin = (SinkTask) p.task;
        input.group(() -> new ConsumerGroupMetadata(group));
        if (p.connector.containsKey(Member.CLIENT_PREFIX)) {
            Member member = new Member(p.connector, group, p.id.task(), input::position, run::stopped);
            plugin = new MemberTask(plugin, member);
            input.group(member::metadata);
        }
        WorkerErrantRecordReporter reporter = config.enableErrantRecordReporter()
            ? new WorkerErrantRecordReporter(p.retry, p.key.get(), p.value.get(), p.header.get())
            : null;
        SinkLoop task = new SinkLoop(host, p, plugin, run, input, reporter, () -> List.of(this));
        task.initialize(p.taskConfig);
        input.commits(task::requestCommit);
        return task;
    }

    /** Connect reports each record that fails, also one that ends the task: Millrace decides by errors.tolerance, too. */
    @Override
    public Future<RecordMetadata> report(ProcessingContext<ConsumerRecord<byte[], byte[]>> context) {
        ConsumerRecord<byte[], byte[]> r = context.original();
        Record.Builder b = Record.newBuilder().setTopic(r.topic()).setPartition(r.partition()).setOffset(r.offset()).setTimestampMs(r.timestamp());
        if (r.key() != null) {
            b.setKey(wrap(r.key()));
        }
        if (r.value() != null) {
            b.setValue(wrap(r.value()));
        }
        r.headers().forEach(h -> b.addHeaders(h.value() == null
            ? Header.newBuilder().setKey(h.key())
            : Header.newBuilder().setKey(h.key()).setValue(wrap(h.value()))));
        Rejected.Builder rejected = Rejected.newBuilder().setId(ids.incrementAndGet()).setRecord(b).setStage(context.stage().name());
        if (context.error() != null) {
            rejected.setReason(Failures.message(context.error())).setType(context.error().getClass().getName());
        }
        CompletableFuture<RecordMetadata> done = new CompletableFuture<>();
        unanswered.put(rejected.getId(), done);
        if (run.stopped()) {
            done.completeExceptionally(new ConnectException("the task was stopped before a dead letter was durable"));
            return done;
        }
        out.send(SinkResponse.newBuilder().setRejected(rejected).build());
        return done;
    }

    private static ByteString wrap(byte[] b) {
        return UnsafeByteOperations.unsafeWrap(b);
    }
}
