package cluster

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/journal"
)

// emptyJournal is a migrated database. Copying it is much faster than running the migrations for every host.
var emptyJournal = sync.OnceValues(func() ([]byte, error) {
	dir, err := os.MkdirTemp("", "virtlvm-journal-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "virtlvm.db")
	store := journal.New(journal.Options{Path: path, Now: time.Now})
	_, err = store.Holds(context.Background())
	if err = errors.Join(err, store.Close()); err != nil {
		return nil, err
	}
	return os.ReadFile(path)
})

// awaitCancelledQueries outlasts the goroutine of go-sqlite3 that interrupts a query every 10 ms. A synctest bubble fails if it remains.
func awaitCancelledQueries() { time.Sleep(20 * time.Millisecond) }

// openJournal returns nil if the journal is in memory.
func (h *Host) openJournal() *journal.Store {
	if h.Cluster.Options.Memory {
		return nil
	}
	path := filepath.Join(h.Dir, "state", "virtlvm.db")
	if err := os.Mkdir(filepath.Dir(path), 0o750); !errors.Is(err, os.ErrExist) {
		require.NoError(h.Cluster.T, err)
		empty, err := emptyJournal()
		require.NoError(h.Cluster.T, err)
		require.NoError(h.Cluster.T, os.WriteFile(path, empty, 0o600))
	}
	return journal.New(journal.Options{Path: path, Now: h.Now})
}
