// Lets a Kafka broker accept topics with remote.storage.enable=true. The test's topics never fill a segment, so nothing is copied.
import java.io.InputStream;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.server.log.remote.storage.LogSegmentData;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentMetadata;
import org.apache.kafka.server.log.remote.storage.RemoteStorageManager;

public class NoRemoteStorage implements RemoteStorageManager {
    public void configure(Map<String, ?> settings) {}

    public void close() {}

    public void deleteLogSegmentData(RemoteLogSegmentMetadata segment) {}

    public Optional<RemoteLogSegmentMetadata.CustomMetadata> copyLogSegmentData(RemoteLogSegmentMetadata segment, LogSegmentData data) {
        throw new UnsupportedOperationException();
    }

    public InputStream fetchLogSegment(RemoteLogSegmentMetadata segment, int start) {
        throw new UnsupportedOperationException();
    }

    public InputStream fetchLogSegment(RemoteLogSegmentMetadata segment, int start, int end) {
        throw new UnsupportedOperationException();
    }

    public InputStream fetchIndex(RemoteLogSegmentMetadata segment, IndexType type) {
        throw new UnsupportedOperationException();
    }
}
