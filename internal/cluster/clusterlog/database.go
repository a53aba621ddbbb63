package clusterlog

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mattn/go-sqlite3"

	"virtlvm/internal/base/model"
)

// schema is described in docs/development/log.md.
const schema = `
CREATE TABLE entries (
	arrival INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE, time INTEGER NOT NULL,
	source TEXT NOT NULL, serial INTEGER NOT NULL, revision INTEGER NOT NULL, position INTEGER NOT NULL, body TEXT NOT NULL
);
CREATE INDEX entries_by_time ON entries (time);
CREATE INDEX entries_by_source ON entries (source, serial);
CREATE TABLE keys (key TEXT, time INTEGER, arrival INTEGER, PRIMARY KEY (key, time, arrival)) WITHOUT ROWID;
CREATE TABLE sources (id TEXT PRIMARY KEY, host TEXT NOT NULL, serial INTEGER NOT NULL, time INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE imports (name TEXT PRIMARY KEY, size INTEGER NOT NULL) WITHOUT ROWID;
`

// With WAL, no query delays a hook that records an entry. With FULL, the entry of a request is on disk before its effect.
const parameters = "_journal_mode=WAL&_synchronous=FULL&_busy_timeout=5000&_stmt_cache_size=16"

var errClosed = errors.New("the daemon is stopping")

// store is the database. It opens on its first use, and again after it has been set aside as damaged.
type store struct {
	path, host string
	now        func() time.Time

	writing sync.Mutex   // serializes the transactions that write
	written atomic.Int64 // counts those with changes of this host

	mu       sync.Mutex
	current  *database
	isClosed bool
	damaged  string // the path to which a damaged file was moved, until takeDamaged
}

// database is one opening of the file.
type database struct {
	*sql.DB
	// source identifies the entries that are written through it. Each opening has its own, so that a file which was restored from a
	// backup does not reuse a serial number.
	source string
	// last is the highest arrival number. store.writing guards it.
	last int64
}

func (s *store) open() (*database, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosed {
		return nil, errClosed
	}
	if s.current != nil {
		return s.current, nil
	}

	db, err := connect(s.path)
	if isDamaged(err) {
		if err := s.setAside(); err != nil {
			return nil, err
		}
		db, err = connect(s.path)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot open %s: %w", s.path, err)
	}
	s.current = db
	return db, nil
}

func connect(path string) (*database, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return nil, err
	}
	// SQLite gives its other files the mode of this one. Closing a descriptor of an existing file would drop SQLite's locks.
	file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		err = file.Close()
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}

	pool, err := sql.Open("sqlite3", (&url.URL{Scheme: "file", Opaque: url.PathEscape(path), RawQuery: parameters}).String())
	if err != nil {
		return nil, err
	}
	db := &database{DB: pool, source: rand.Text()}
	if err := db.transact(db.prepare); err != nil {
		return nil, errors.Join(err, pool.Close())
	}
	return db, nil
}

// prepare creates the tables of a new file.
func (db *database) prepare(tx transaction) error {
	var version int
	if err := tx.row(`PRAGMA user_version`).Scan(&version); err != nil {
		return err
	}
	if version > model.FileLog.Version {
		return fmt.Errorf("a later release has written it (format %d); upgrade virtlvm", version)
	}
	if version == 0 {
		return tx.exec(fmt.Sprintf("%s PRAGMA user_version = %d", schema, model.FileLog.Version))
	}
	return tx.row(`SELECT coalesce(max(arrival), 0) FROM entries`).Scan(&db.last)
}

// transaction has no context, because a caller that gives up must not lose an entry.
type transaction struct{ tx *sql.Tx }

func (t transaction) exec(statement string, args ...any) error {
	_, err := t.tx.ExecContext(context.Background(), statement, args...)
	return err
}

func (t transaction) row(query string, args ...any) *sql.Row {
	return t.tx.QueryRowContext(context.Background(), query, args...)
}

// each passes the rows of a query to visit, for as long as that returns true.
func (t transaction) each(query string, args []any, visit func(*sql.Rows) (bool, error)) error {
	rows, err := t.tx.QueryContext(context.Background(), query, args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		if goesOn, err := visit(rows); err != nil || !goesOn {
			return err
		}
	}
	return rows.Err()
}

func (db *database) transact(work func(transaction) error) error {
	tx, err := db.BeginTx(context.Background(), nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() // it does nothing after the commit
	if err := work(transaction{tx}); err != nil {
		return err
	}
	return tx.Commit()
}

// use runs a transaction. If that finds the file damaged, the next one has a new file.
func (s *store) use(work func(*database, transaction) error) error {
	db, err := s.open()
	if err != nil {
		return err
	}
	err = db.transact(func(tx transaction) error { return work(db, tx) })
	if !isDamaged(err) {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current != db {
		return err
	}
	s.current = nil
	return errors.Join(err, db.Close(), s.setAside())
}

// read runs a transaction that writes nothing.
func (s *store) read(work func(transaction) error) error {
	return s.use(func(_ *database, tx transaction) error { return work(tx) })
}

// update runs a transaction that writes.
func (s *store) update(work func(writer) error) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	return s.use(func(db *database, tx transaction) error { return work(writer{tx, db, s.now()}) })
}

func isDamaged(err error) bool {
	failure, isSQLite := errors.AsType[sqlite3.Error](err)
	return isSQLite && (failure.Code == sqlite3.ErrCorrupt || failure.Code == sqlite3.ErrNotADB)
}

// setAside renames a damaged file. The caller holds mu.
func (s *store) setAside() error {
	aside := s.path + ".corrupt-" + s.now().UTC().Format("20060102T150405.000")
	for _, suffix := range []string{"", "-wal", "-shm"} {
		if err := os.Rename(s.path+suffix, aside+suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("cannot rename the damaged log: %w", err)
		}
	}
	s.damaged = aside
	return nil
}

// takeDamaged returns, once, the path of a file that was set aside.
func (s *store) takeDamaged() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	aside := s.damaged
	s.damaged = ""
	return aside
}

func (s *store) close() error {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isClosed = true
	if s.current == nil {
		return nil
	}
	return s.current.Close()
}
