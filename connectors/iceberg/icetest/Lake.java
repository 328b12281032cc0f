import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.stream.Collectors;
import org.apache.hadoop.conf.Configuration;
import org.apache.iceberg.CatalogUtil;
import org.apache.iceberg.catalog.TableIdentifier;
import org.apache.iceberg.data.IcebergGenerics;
import org.apache.spark.sql.SparkSession;

/** Answers the lines "sql STATEMENT" and "scan TABLE COLUMN...". The arguments are the catalog's KEY=VALUE. */
public class Lake {
  static final Map<String, String> PROPS = new HashMap<>();

  public static void main(String[] args) throws Exception {
    for (String arg : args) {
      PROPS.put(arg.split("=", 2)[0], arg.split("=", 2)[1]);
    }
    var in = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = in.readLine()) != null; ) {
      try {
        if (line.startsWith("sql ")) {
          spark().sql(line.substring(4)).collectAsList().forEach(r -> System.out.println("row " + r.mkString("\t")));
        } else {
          scan(line.split(" "));
        }
        System.out.println("done");
      } catch (Exception e) {
        e.printStackTrace();
        System.out.println("failed " + (e + ", cause: " + e.getCause()).replace('\n', ' '));
      }
    }
    System.exit(0);
  }

  static SparkSession spark() {
    var builder = SparkSession.builder().master("local[1]")
        .config("spark.ui.enabled", "false").config("spark.sql.shuffle.partitions", "1")
        .config("spark.driver.host", "127.0.0.1").config("spark.driver.bindAddress", "127.0.0.1")
        .config("spark.log.level", "WARN")
        .config("spark.sql.extensions", "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions")
        .config("spark.sql.catalog.iceberg", "org.apache.iceberg.spark.SparkCatalog")
        .config("spark.sql.catalog.iceberg.cache-enabled", "false");
    PROPS.forEach((key, value) -> builder.config("spark.sql.catalog.iceberg." + key, value));
    return builder.getOrCreate();
  }

  static void scan(String[] words) throws Exception {
    var catalog = CatalogUtil.buildIcebergCatalog("iceberg", PROPS, new Configuration());
    try (var closer = (AutoCloseable) catalog;
        var rows = IcebergGenerics.read(catalog.loadTable(TableIdentifier.parse(words[1]))).build()) {
      for (var row : rows) {
        System.out.println(Arrays.stream(words).skip(2).map(column -> String.valueOf(row.getField(column)))
            .collect(Collectors.joining("\t", "row ", "")));
      }
    }
  }
}
