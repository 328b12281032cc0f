package org.apache.kafka.connect.runtime;

import java.time.Duration;
import java.util.Collection;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.sink.SinkTask;
import org.apache.kafka.connect.sink.SinkTaskContext;

/**
 * MemberTask wraps a sink task that must be a member of its consumer group, as Iceberg's must.
 *
 * <p>That task reads the group's description in open and close. The owner of the group's first
 * partition starts or stops the connector's committer there, but only if the group is stable at that
 * moment. So both calls are repeated until no rebalance has overlapped them.
 */
final class MemberTask extends SinkTask {
    private static final Duration OPEN_LIMIT = Duration.ofMinutes(2);
    /** Shorter than the time after which Millrace kills a program whose task does not stop. */
    private static final Duration CLOSE_LIMIT = Duration.ofSeconds(25);

    private final SinkTask task;
    private final Member member;

    /** The group's partitions when the task was opened; null while it is closed. */
    private Set<TopicPartition> all;

    MemberTask(SinkTask task, Member member) {
        this.task = task;
        this.member = member;
    }

    @Override
    public String version() {
        return task.version();
    }

    @Override
    public void initialize(SinkTaskContext context) {
        super.initialize(context);
        task.initialize(context);
    }

    @Override
    public void start(Map<String, String> config) {
        task.start(config);
    }

    @Override
    public void open(Collection<TopicPartition> partitions) {
        long deadline = System.nanoTime() + OPEN_LIMIT.toNanos();
        member.join();
        while (true) {
            all = member.awaitPartitions(partitions, deadline);
            task.open(partitions);
            if (member.stablePartitions() != null) {
                break;
            }
            close(partitions);
        }
        // Millrace read the offsets before the join, when the task's previous owner could still commit.
        context.offset(member.startOffsets(partitions));
    }

    @Override
    public void put(Collection<SinkRecord> records) {
        member.check(all);
        task.put(records);
    }

    @Override
    public Map<TopicPartition, OffsetAndMetadata> preCommit(Map<TopicPartition, OffsetAndMetadata> current) {
        Map<TopicPartition, OffsetAndMetadata> durable = task.preCommit(current);
        member.commit(durable);
        return durable;
    }

    @Override
    public void close(Collection<TopicPartition> partitions) {
        if (all == null) {
            return;
        }
        all = null;
        long deadline = System.nanoTime() + CLOSE_LIMIT.toNanos();
        Set<TopicPartition> now;
        do {
            now = member.awaitStable(deadline);
            // The first partition may have become another task's. The committer must stop all the same.
            Set<TopicPartition> closed = new HashSet<>(partitions);
            closed.addAll(now == null ? Set.of() : now);
            task.close(closed);
        } while (now != null && member.stablePartitions() == null);
    }

    @Override
    public void stop() {
        try (member) {
            task.stop();
        }
    }
}
