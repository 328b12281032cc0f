package org.apache.kafka.connect.runtime;

import java.lang.reflect.Field;
import java.util.List;
import java.util.function.Supplier;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.connect.runtime.errors.ErrorReporter;
import org.apache.kafka.connect.runtime.errors.WorkerErrantRecordReporter;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.sink.SinkTask;

/** SinkLoop is Connect's loop, which tells the input when a batch is through. */
final class SinkLoop extends WorkerSinkTask {
    private static final Field CONTEXT = contextField();

    private final SinkInput input;

    SinkLoop(
        Host host, Parts<ConsumerRecord<byte[], byte[]>, SinkRecord> p, SinkTask task, TaskStatus.Listener listener, SinkInput input,
        WorkerErrantRecordReporter reporter, Supplier<List<ErrorReporter<ConsumerRecord<byte[], byte[]>>>> reporters) {
        super(p.id, task, listener, TargetState.STARTED, host.config, p.state, host.metrics, p.key, p.value, p.errors, p.header,
            p.transforms, input.consumer(), p.loader, Time.SYSTEM, p.retry, reporter, host.statuses, reporters, p.metadata,
            host.plugins.safeLoaderSwapper());
        this.input = input;
    }

    /** Called after each put that did not throw. */
    @Override
    protected void recordBatch(int size) {
        super.recordBatch(size);
        input.delivered();
    }

    /** Has the loop commit before it polls again, as when the task itself asks for that. */
    void requestCommit() {
        try {
            ((WorkerSinkTaskContext) CONTEXT.get(this)).requestCommit();
        } catch (IllegalAccessException e) {
            throw new IllegalStateException(e);
        }
    }

    private static Field contextField() {
        try {
            Field f = WorkerSinkTask.class.getDeclaredField("context");
            f.setAccessible(true);
            return f;
        } catch (NoSuchFieldException e) {
            throw new IllegalStateException("this version of Kafka Connect is not the one that the host was made for", e);
        }
    }
}
