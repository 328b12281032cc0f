import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.KTable;

/**
 * Joins orders with their customers by foreign key, exactly once. The arguments are the brokers, the prefix of the
 * topics, and the directory of the state.
 *
 * <p>It does as little as it can: it cuts the row out of each Canal message without a JSON parser, stores only that,
 * and writes rows without an envelope.
 */
public final class Join {
  public static void main(String[] args) {
    StreamsBuilder builder = new StreamsBuilder();
    KTable<String, String> customers = builder.<String, String>stream(args[1] + ".customers")
        .mapValues(message -> between(message, "\"name\":\"", "\"")).toTable();
    builder.<String, String>stream(args[1] + ".orders")
        .mapValues(message -> between(message, "\"data\":[", "}]")).toTable()
        .join(customers, (String order) -> "{\"id\":" + between(order, "\"customer_id\":\"", "\"") + "}",
            (order, name) -> order + ",\"customer_name\":\"" + name + "\"}")
        .toStream().to(args[1] + ".out");

    Properties p = new Properties();
    p.put("bootstrap.servers", args[0]);
    p.put("application.id", args[1]);
    p.put("state.dir", args[2]);
    p.put("default.key.serde", Serdes.StringSerde.class);
    p.put("default.value.serde", Serdes.StringSerde.class);
    p.put("processing.guarantee", "exactly_once_v2");
    p.put("topology.optimization", "all");
    p.put("num.stream.threads", 2); // one for each side of the join
    p.put("commit.interval.ms", 500);
    p.put("statestore.cache.max.bytes", 64 << 20);
    p.put("max.task.idle.ms", -1);
    p.put("buffered.records.per.partition", 10_000);
    p.put("consumer.max.poll.records", 10_000);
    p.put("producer.compression.type", "lz4");
    p.put("producer.batch.size", 256 << 10);
    p.put("producer.transaction.timeout.ms", 60_000);
    new KafkaStreams(builder.build(p), p).start();
  }

  private static String between(String text, String before, String after) {
    int start = text.indexOf(before) + before.length();
    return text.substring(start, text.indexOf(after, start));
  }
}
