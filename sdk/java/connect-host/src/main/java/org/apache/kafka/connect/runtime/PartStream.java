package org.apache.kafka.connect.runtime;

import io.grpc.stub.StreamObserver;
import io.millrace.connector.v1.OpenPart;
import io.millrace.connector.v1.Opened;
import io.millrace.connector.v1.PartRecord;
import io.millrace.connector.v1.PartRequest;
import io.millrace.connector.v1.PartResponse;
import io.millrace.connector.v1.PartResult;
import io.millrace.host.Failures;
import io.millrace.host.Out;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.connect.util.ConnectorTaskId;

/** PartStream runs one converter, transform or predicate on a thread of its own, for a task outside this process. */
public final class PartStream implements StreamObserver<PartRequest> {
    /** Numbers the instances, because the names of their metrics must differ from those of all tasks. */
    private static final AtomicInteger INSTANCES = new AtomicInteger(1_000_000);

    private final Host host;
    private final Out<PartResponse> out;
    private final BlockingQueue<PartRequest> requests = new LinkedBlockingQueue<>(); // one record, and the stop
    private Thread busy; // the thread while it processes a record; guarded by this
    private boolean stopped; // guarded by this

    public PartStream(Host host, StreamObserver<PartResponse> to) {
        this.host = host;
        out = new Out<>(to, this::stop);
    }

    @Override
    public void onNext(PartRequest r) {
        switch (r.getKindCase()) {
            case OPEN -> {
                var id = new ConnectorTaskId(r.getOpen().getConnector(), INSTANCES.incrementAndGet());
                host.run("task-thread-" + id, host.plugins.delegatingLoader(), () -> run(r.getOpen(), id));
            }
            case RECORD -> requests.add(r);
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

    /** Interrupts a plugin that hangs. If that does not help, Millrace kills the process with all of its tasks. */
    private synchronized void stop() {
        stopped = true;
        requests.add(PartRequest.getDefaultInstance());
        if (busy != null) {
            busy.interrupt();
        }
    }

    private synchronized void setBusy(Thread thread) {
        busy = thread;
        if (thread == null) {
            Thread.interrupted(); // close must not see the interrupt
        } else if (stopped) {
            thread.interrupt();
        }
    }

    private void run(OpenPart open, ConnectorTaskId id) {
        try (Part part = new Part(host, open, id)) {
            out.post(PartResponse.newBuilder().setOpened(Opened.getDefaultInstance()).build());
            for (PartRequest r = requests.take(); r.hasRecord(); r = requests.take()) {
                out.post(PartResponse.newBuilder().setResult(apply(part, r.getRecord())).build());
            }
        } catch (Throwable e) {
            out.post(PartResponse.newBuilder().setFailure(Failures.of(e)).build());
        } finally {
            out.end();
        }
    }

    /** As in Kafka Connect, an Exception concerns the record, and an Error ends the task. */
    private PartResult apply(Part part, PartRecord record) {
        setBusy(Thread.currentThread());
        try {
            return part.apply(record);
        } catch (Exception e) {
            return PartResult.newBuilder().setFailure(Failures.of(e)).build();
        } finally {
            setBusy(null);
        }
    }
}
