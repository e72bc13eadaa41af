import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.*;
import java.util.*;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.data.Struct;
import org.apache.kafka.connect.sink.*;

/**
 * A sink connector for Debezium's events. It appends a line "ID LABEL" to the config's file for each row,
 * where the label is the config's too. Connect commits the offsets.
 */
public class Program extends SinkConnector {
    private Map<String, String> config;

    @Override public String version() { return "1"; }
    @Override public ConfigDef config() { return new ConfigDef(); }
    @Override public void start(Map<String, String> config) { this.config = config; }
    @Override public Class<? extends Task> taskClass() { return Appender.class; }
    @Override public List<Map<String, String>> taskConfigs(int tasks) { return Collections.nCopies(tasks, config); }
    @Override public void stop() {}

    public static class Appender extends SinkTask {
        private Map<String, String> config;

        @Override public String version() { return "1"; }
        @Override public void start(Map<String, String> config) { this.config = config; }
        @Override public void stop() {}

        @Override public void put(Collection<SinkRecord> records) {
            try {
                for (var record : records) {
                    var id = ((Struct) record.value()).getStruct("after").get("id");
                    Files.writeString(Path.of(config.get("file")), id + " " + config.get("label") + "\n", StandardOpenOption.APPEND);
                }
            } catch (IOException e) {
                throw new UncheckedIOException(e);
            }
        }
    }
}
