import java.io.IOException;
import org.apache.hadoop.hbase.HBaseConfiguration;
import org.apache.hadoop.hbase.TableName;
import org.apache.hadoop.hbase.client.Admin;
import org.apache.hadoop.hbase.client.ColumnFamilyDescriptorBuilder;
import org.apache.hadoop.hbase.client.Connection;
import org.apache.hadoop.hbase.client.ConnectionFactory;
import org.apache.hadoop.hbase.client.Get;
import org.apache.hadoop.hbase.client.Put;
import org.apache.hadoop.hbase.client.Table;
import org.apache.hadoop.hbase.client.TableDescriptorBuilder;
import org.apache.hadoop.hbase.util.Bytes;

/** Writes rows to a table of eight regions until its input ends. Then it reads them all. */
public final class Rows {
    private static final TableName NAME = TableName.valueOf("rows");
    private static final byte[] FAMILY = Bytes.toBytes("f");

    /** Spread over all regions, which are split by the first byte. */
    private static byte[] key(int number) {
        return Bytes.add(new byte[] {(byte) (number * 37)}, Bytes.toBytes(number));
    }

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, failure) -> {
            failure.printStackTrace();
            // Whoever reads its input would go on.
            System.exit(1);
        });
        try (Connection connection = ConnectionFactory.createConnection(HBaseConfiguration.create())) {
            try (Admin admin = connection.getAdmin()) {
                byte[][] splits = new byte[7][];
                for (int at = 0; at < splits.length; at++) {
                    splits[at] = new byte[] {(byte) (32 * (at + 1))};
                }
                admin.createTable(
                        TableDescriptorBuilder.newBuilder(NAME).setColumnFamily(ColumnFamilyDescriptorBuilder.of(FAMILY)).build(), splits);
            }
            Thread input = new Thread(Rows::readToTheEnd);
            input.start();
            try (Table table = connection.getTable(NAME)) {
                int count = 0;
                for (; input.isAlive(); count++) {
                    table.put(new Put(key(count)).addColumn(FAMILY, FAMILY, Bytes.toBytes(count)));
                    System.out.println("wrote " + count);
                }
                for (int number = 0; number < count; number++) {
                    byte[] found = table.get(new Get(key(number))).getValue(FAMILY, FAMILY);
                    if (found == null || Bytes.toInt(found) != number) {
                        throw new IllegalStateException("row " + number + " is lost");
                    }
                }
                System.out.println("all " + count + " are there");
            }
        }
    }

    private static void readToTheEnd() {
        try {
            while (System.in.read() >= 0) {}
        } catch (IOException lost) {
            // Then it has ended, too.
        }
    }
}
