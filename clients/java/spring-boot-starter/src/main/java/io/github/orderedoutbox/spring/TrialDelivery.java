package io.github.orderedoutbox.spring;

import java.util.List;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionSynchronizationUtils;

/** Undoes what a savepoint does not undo of the rollback check's delivery: its entities and its commit callbacks. */
final class TrialDelivery {
    private final List<TransactionSynchronization> earlier = callbacks();
    private final Runnable discardEntities;
    private boolean isUndone;

    TrialDelivery(PlatformTransactionManager manager) {
        discardEntities = Jpa.useScratchContext(manager);
    }

    /** Only the first call has an effect. */
    void undo() {
        if (isUndone) {
            return;
        }
        isUndone = true;
        discardEntities.run();
        List<TransactionSynchronization> added = callbacks().stream()
                .filter(callback -> !earlier.contains(callback))
                .toList();
        if (added.isEmpty()) {
            return;
        }
        added.forEach(TransactionSynchronization::beforeCompletion);
        TransactionSynchronizationManager.clearSynchronization();
        TransactionSynchronizationUtils.invokeAfterCompletion(added, TransactionSynchronization.STATUS_ROLLED_BACK);
        TransactionSynchronizationManager.initSynchronization();
        earlier.forEach(TransactionSynchronizationManager::registerSynchronization);
    }

    private static List<TransactionSynchronization> callbacks() {
        return TransactionSynchronizationManager.isSynchronizationActive()
                ? TransactionSynchronizationManager.getSynchronizations()
                : List.of();
    }
}
