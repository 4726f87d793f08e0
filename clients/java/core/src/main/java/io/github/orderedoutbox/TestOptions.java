package io.github.orderedoutbox;

import java.util.Collection;
import java.util.List;
import java.util.Objects;
import javax.sql.DataSource;

/** The settings of {@link OutboxTesting}. It is immutable. */
public final class TestOptions {
    final boolean rollbackCheck;
    final OutboxTesting.Action flush;
    final OutboxTesting.Action clear;
    final List<DataSource> others;

    /** Has the rollback check, for the test's database only, and no ORM. */
    public TestOptions() {
        this(true, () -> {}, () -> {}, List.of());
    }

    private TestOptions(
            boolean rollbackCheck, OutboxTesting.Action flush, OutboxTesting.Action clear, List<DataSource> others) {
        this.rollbackCheck = rollbackCheck;
        this.flush = Objects.requireNonNull(flush, "flush");
        this.clear = Objects.requireNonNull(clear, "clear");
        this.others = others;
    }

    /** Returns a copy with or without the search for writes outside the transaction. */
    public TestOptions rollbackCheck(boolean isOn) {
        return new TestOptions(isOn, flush, clear, others);
    }

    /**
     * Returns a copy for code that uses an ORM.
     *
     * @param flush writes the ORM's pending changes, after the code under test has run
     * @param clear makes the ORM forget the delivery that the rollback check has undone
     */
    public TestOptions orm(OutboxTesting.Action flush, OutboxTesting.Action clear) {
        return new TestOptions(rollbackCheck, flush, clear, others);
    }

    /** Returns a copy that also looks for writes in these databases. It skips any that is not PostgreSQL. */
    public TestOptions otherDatabases(Collection<? extends DataSource> dataSources) {
        return new TestOptions(rollbackCheck, flush, clear, List.copyOf(dataSources));
    }
}
