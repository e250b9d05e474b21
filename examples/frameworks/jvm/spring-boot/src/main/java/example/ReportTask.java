package example;

import static java.nio.file.StandardOpenOption.APPEND;
import static java.nio.file.StandardOpenOption.CREATE;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Instant;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;

/** Every instance schedules the report, and one of them writes it. */
@Component
class ReportTask {
    private final Path reports;

    ReportTask(@Value("${example.directory}") String directory) {
        this.reports = Path.of(directory, "reports.txt");
    }

    @Scheduled(cron = "${example.report-cron}")
    @SchedulerLock(name = "report", lockAtMostFor = "30m", lockAtLeastFor = "20m")
    public void writeReport() throws IOException {
        Files.writeString(reports, "report at " + Instant.now() + "\n", CREATE, APPEND);
    }
}
