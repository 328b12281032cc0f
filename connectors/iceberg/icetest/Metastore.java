import org.apache.hadoop.hive.metastore.HiveMetaStore;
import org.apache.hadoop.hive.metastore.conf.MetastoreConf;
import org.apache.hadoop.hive.metastore.txn.TxnDbUtil;

/** Starts the metastore. It creates its tables in Derby by itself, except those for locks. */
public class Metastore {
  public static void main(String[] args) throws Throwable {
    TxnDbUtil.prepDb(MetastoreConf.newMetastoreConf());
    HiveMetaStore.main(args);
  }
}
