package org.apache.kafka.connect.runtime;

import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.function.BooleanSupplier;
import java.util.function.ToLongFunction;
import java.util.regex.Pattern;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ConsumerGroupDescription;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.RoundRobinAssignor;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.GroupIdNotFoundException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.connect.errors.ConnectException;
import org.apache.kafka.connect.errors.RetriableException;

/**
 * Member is a task's membership in its connector's consumer group. It reads no records: Millrace
 * assigns and reads the partitions. The membership lets a plugin see all partitions in the group's
 * description, and commit offsets in its own transactions.
 *
 * <p>The member is static and named after the task. So a task's new owner fences the previous one,
 * whose commits then fail, and a restart causes no rebalance. It belongs to the task's thread.
 */
final class Member implements ConsumerRebalanceListener, AutoCloseable {
    /**
     * Millrace sets this key for a plugin that needs a member. Its value is the prefix of the plugin's
     * settings for Kafka clients.
     */
    static final String CLIENT_PREFIX = "millrace.member.client.prefix";

    private static final String INSTANCE = "millrace-task-";
    private static final Duration STEP = Duration.ofMillis(100);

    private final Map<String, String> connector;
    private final String group;
    private final int task;
    private final ToLongFunction<TopicPartition> positions;
    private final BooleanSupplier stopped;

    private Admin admin;
    private KafkaConsumer<byte[], byte[]> consumer;
    private boolean joining = true;
    private boolean rebalanced; // since the group's partitions were last compared
    private String id; // the member id under which the task read its offsets

    /** positions tells where Millrace would begin to read a partition. */
    Member(Map<String, String> connector, String group, int task,
           ToLongFunction<TopicPartition> positions, BooleanSupplier stopped) {
        this.connector = connector;
        this.group = group;
        this.task = task;
        this.positions = positions;
        this.stopped = stopped;
    }

    /**
     * Connects and subscribes. It fails while the group has consumers other than Millrace's tasks: they
     * would write the same records.
     */
    void join() {
        String prefix = connector.get(CLIENT_PREFIX);
        Map<String, Object> settings = new HashMap<>();
        connector.forEach((k, v) -> {
            if (k.startsWith(prefix)) {
                settings.put(k.substring(prefix.length()), v);
            }
        });
        settings.remove("client.id"); // the metrics of two clients with one id collide
        admin = Admin.create(settings);
        ConsumerGroupDescription found = describe();
        if (found != null
            && found.members().stream().anyMatch(m -> !m.groupInstanceId().orElse("").startsWith(INSTANCE))) {
            throw restart("consumer group " + group
                + " has members elsewhere: stop the connector with this name in the other cluster");
        }
        settings.putAll(Map.of(
            "group.id", group, "group.instance.id", INSTANCE + task, "group.protocol", "classic",
            "enable.auto.commit", "false",
            "allow.auto.create.topics", "false", "partition.assignment.strategy", RoundRobinAssignor.class.getName(),
            "session.timeout.ms", "15000", "heartbeat.interval.ms", "1000", "metadata.max.age.ms", "10000"));
        consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        if (SinkConnectorConfig.hasTopicsConfig(connector)) {
            consumer.subscribe(SinkConnectorConfig.parseTopicsList(connector), this);
        } else { // Millrace's tasks do not read topics that begin with __
            consumer.subscribe(Pattern.compile("(?!__)(?:" + connector.get("topics.regex").strip() + ")"), this);
        }
    }

    /**
     * Waits until the group is stable and has the given partitions, and returns all of its partitions.
     * deadline is a System.nanoTime.
     */
    Set<TopicPartition> awaitPartitions(Collection<TopicPartition> mine, long deadline) {
        while (System.nanoTime() < deadline) {
            poll(STEP);
            Set<TopicPartition> all = joining ? null : stablePartitions();
            if (all != null && all.containsAll(mine)) {
                return all;
            }
            if (all != null) { // a static member gets its old assignment back, even if the topics have changed
                consumer.enforceRebalance();
            }
        }
        throw restart("consumer group " + group + " did not become stable with the partitions " + mine + ": check that "
            + connector.get(CLIENT_PREFIX) + "bootstrap.servers names Millrace's brokers");
    }

    /**
     * Waits until the group is stable, also after the task was stopped or fenced. Returns its partitions,
     * or null at the deadline.
     */
    Set<TopicPartition> awaitStable(long deadline) {
        Set<TopicPartition> all;
        while ((all = stablePartitions()) == null && System.nanoTime() < deadline) {
            try {
                consumer.poll(STEP); // a rebalance waits for this member
            } catch (KafkaException fenced) {
                Utils.sleep(STEP.toMillis());
            }
        }
        return all;
    }

    /**
     * Returns the partitions of all members, or null unless the group is stable. No rebalance can end
     * between two polls of a member.
     */
    Set<TopicPartition> stablePartitions() {
        ConsumerGroupDescription found = describe();
        if (found == null || found.groupState() != GroupState.STABLE) {
            return null;
        }
        Set<TopicPartition> all = new HashSet<>();
        found.members().forEach(m -> all.addAll(m.assignment().topicPartitions()));
        return all;
    }

    /**
     * Returns the group's offsets. A partition without one begins at Millrace's position, which is stored
     * first: topics' ends move.
     */
    Map<TopicPartition, Long> startOffsets(Collection<TopicPartition> mine) {
        id = metadata().memberId();
        // This call waits for open transactions.
        Map<TopicPartition, OffsetAndMetadata> stored = consumer.committed(new HashSet<>(mine));
        Map<TopicPartition, OffsetAndMetadata> fresh = new HashMap<>();
        Map<TopicPartition, Long> out = new HashMap<>();
        for (TopicPartition tp : mine) {
            OffsetAndMetadata o = stored.get(tp);
            if (o == null) {
                o = new OffsetAndMetadata(positions.applyAsLong(tp));
                fresh.put(tp, o);
            }
            out.put(tp, o.offset());
        }
        commit(fresh);
        return out;
    }

    /**
     * Takes part in a rebalance, if there is one. It fails if the membership was interrupted, or the
     * group's partitions have changed since open.
     */
    void check(Set<TopicPartition> all) {
        if (all == null) { // the task is not open
            return;
        }
        poll(Duration.ZERO);
        while (joining) { // a commit needs the new generation
            poll(STEP);
        }
        if (!metadata().memberId().equals(id)) {
            throw restart("Kafka removed the task from consumer group " + group
                + ", so another owner may have committed offsets");
        }
        Set<TopicPartition> now = rebalanced ? stablePartitions() : null;
        if (now != null && !now.equals(all)) {
            throw restart("the partitions of consumer group " + group + " have changed");
        }
        rebalanced &= now == null;
    }

    void commit(Map<TopicPartition, OffsetAndMetadata> offsets) {
        if (id != null && !offsets.isEmpty()) {
            consumer.commitSync(offsets);
        }
    }

    ConsumerGroupMetadata metadata() {
        return consumer.groupMetadata();
    }

    private void poll(Duration timeout) {
        if (stopped.getAsBoolean()) {
            throw restart("the task was stopped");
        }
        consumer.poll(timeout);
    }

    /** Returns null if the group does not exist. */
    private ConsumerGroupDescription describe() {
        try {
            return admin.describeConsumerGroups(List.of(group)).describedGroups().get(group).get();
        } catch (ExecutionException | InterruptedException e) {
            if (e.getCause() instanceof GroupIdNotFoundException) {
                return null;
            }
            throw new ConnectException("cannot describe consumer group " + group, e);
        }
    }

    /** Makes Millrace restart the task. Connect's loop would answer a bare RetriableException with another put. */
    private static ConnectException restart(String why) {
        return new ConnectException(new RetriableException(why));
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
        joining = true;
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        consumer.pause(partitions);
        partitions.forEach(tp -> consumer.seek(tp, 0)); // saves the look-up of positions that nothing uses
        joining = false;
        rebalanced = true;
    }

    /**
     * Disconnects. The member stays in the group until its session expires, so the group is stable while
     * other tasks close.
     */
    @Override
    public void close() {
        try (Admin a = admin; KafkaConsumer<byte[], byte[]> c = consumer) {
            id = null;
        }
    }
}
