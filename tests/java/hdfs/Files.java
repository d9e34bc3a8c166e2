import java.nio.charset.StandardCharsets;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FSDataInputStream;
import org.apache.hadoop.fs.FSDataOutputStream;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;

/**
 * Writes small files, at most twenty a second, until its input ends. Then it reads them all: whatever was closed without an error
 * must be there.
 */
public final class Files {
    public static void main(String[] args) throws Exception {
        FileSystem files = FileSystem.get(new Configuration());
        Thread input = new Thread(Files::readToTheEnd);
        input.start();
        int count = 0;
        for (; input.isAlive(); count++) {
            try (FSDataOutputStream out = files.create(new Path("/files/" + count))) {
                out.write(content(count));
            }
            System.out.println("wrote " + count);
            Thread.sleep(50);
        }
        for (int n = 0; n < count; n++) {
            byte[] found = new byte[content(n).length];
            try (FSDataInputStream in = files.open(new Path("/files/" + n))) {
                in.readFully(found);
            }
            if (!java.util.Arrays.equals(found, content(n))) {
                throw new IllegalStateException("file " + n + " has another content");
            }
        }
        System.out.println("all " + count + " are there");
    }

    private static void readToTheEnd() {
        try {
            while (System.in.read() >= 0) {}
        } catch (java.io.IOException lost) {
            // Then it has ended, too.
        }
    }

    private static byte[] content(int n) {
        return ("file " + n).getBytes(StandardCharsets.UTF_8);
    }
}
