import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import org.apache.flink.api.common.functions.util.ListCollector;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.formats.common.TimestampFormat;
import org.apache.flink.formats.json.JsonFormatOptions.MapNullKeyMode;
import org.apache.flink.formats.json.JsonRowDataSerializationSchema;
import org.apache.flink.formats.json.canal.CanalJsonDeserializationSchema;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.types.logical.RowType;
import org.apache.flink.table.types.logical.utils.LogicalTypeParser;
import org.apache.flink.table.types.utils.TypeConversions;

/**
 * Decodes a file's lines with Flink's canal-json and its default options. The arguments are the
 * columns in Flink SQL, and the file. Each line of the output is a row's kind and its JSON.
 */
public class FlinkDecode {
  public static void main(String[] args) throws Exception {
    var type = (RowType) LogicalTypeParser.parse("ROW<" + args[0] + ">", RowType.class.getClassLoader());
    var decoder =
        CanalJsonDeserializationSchema.builder(
                TypeConversions.fromLogicalToDataType(type), List.of(), TypeInformation.of(RowData.class))
            .build();
    var encoder =
        new JsonRowDataSerializationSchema(type, TimestampFormat.SQL, MapNullKeyMode.FAIL, "", true, false);
    decoder.open(null);
    encoder.open(null);
    for (String message : Files.readAllLines(Path.of(args[1]))) {
      var rows = new ArrayList<RowData>();
      decoder.deserialize(message.getBytes(StandardCharsets.UTF_8), new ListCollector<>(rows));
      for (RowData row : rows) {
        String json = new String(encoder.serialize(row), StandardCharsets.UTF_8);
        System.out.println(row.getRowKind().shortString() + " " + json);
      }
    }
  }
}
