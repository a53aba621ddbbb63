package journal

import (
	"context"
	"database/sql"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"virtlvm/internal/base/atomicfile"
)

// idTable is a table whose row IDs are used outside the database: by operations in progress,
// by peers, in logs and as event cursors.
type idTable string

const (
	commandIDs idTable = "command"
	hookIDs    idTable = "hook_call"
	eventIDs   idTable = "command_transition"
)

// idBlock is the number of IDs that one write of the ID file reserves.
const idBlock = 10_000

// rowIDs keeps row IDs unique when the database is recreated or pruned, where SQLite would
// restart at 1. A file beside the database records the block in use, and a database that has
// no row in that block continues after it.
type rowIDs struct {
	path string

	mu       sync.Mutex
	last     map[idTable]int64 // highest ID that may have been issued
	reserved map[idTable]int64 // end of the block in use, as in the file
}

func newRowIDs(database string) *rowIDs {
	// The name does not match virtlvm.db*, the pattern that removes a database with its WAL.
	path := strings.TrimSuffix(database, filepath.Ext(database)) + ".ids"
	return &rowIDs{path: path, last: map[idTable]int64{}, reserved: map[idTable]int64{}}
}

// load compares a newly opened database with the file. A missing or damaged file is rewritten.
func (r *rowIDs) load(ctx context.Context, db *sql.DB) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var saved map[idTable]int64
	if data, err := os.ReadFile(r.path); err == nil && json.Unmarshal(data, &saved) == nil {
		maps.Copy(r.reserved, saved)
	}
	for _, table := range []idTable{commandIDs, hookIDs, eventIDs} {
		id, err := highestID(ctx, db, table)
		if err != nil || id <= r.reserved[table]-idBlock {
			id = r.reserved[table]
		}
		r.record(table, id)
	}
}

// next issues the ID of a new row.
func (r *rowIDs) next(ctx context.Context, tx *sql.Tx, table idTable) (int64, error) {
	id, err := highestID(ctx, tx, table)
	if err != nil {
		return 0, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	id = max(id, r.last[table]) + 1
	r.record(table, id)
	return id, nil
}

// numberEvents runs write and moves the events that it adds above all earlier event IDs.
// A trigger inserts them, so they cannot take their IDs from next.
func (r *rowIDs) numberEvents(ctx context.Context, tx *sql.Tx, write func(*sql.Tx) error) error {
	before, err := highestID(ctx, tx, eventIDs)
	if err != nil {
		return err
	}
	if err := write(tx); err != nil {
		return err
	}
	after, err := highestID(ctx, tx, eventIDs)
	if err != nil || after <= before {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if last := r.last[eventIDs]; before < last {
		shift := max(last, after) - before
		if _, err := tx.ExecContext(ctx, `UPDATE command_transition SET id = id + ? WHERE id > ?`, shift, before); err != nil {
			return err
		}
		after += shift
	}
	r.record(eventIDs, after)
	return nil
}

// record notes an issued ID. A failure to write the file must not refuse a guest's start:
// the write is retried with the next ID.
func (r *rowIDs) record(table idTable, id int64) {
	r.last[table] = max(r.last[table], id)
	old := r.reserved[table]
	if id <= old {
		return
	}
	r.reserved[table] = (id + idBlock - 1) / idBlock * idBlock
	if r.save() != nil {
		r.reserved[table] = old
	}
}

func (r *rowIDs) save() error {
	doc, err := json.Marshal(r.reserved)
	if err != nil {
		return err
	}
	return atomicfile.Write(r.path, append(doc, '\n'), 0o600)
}

type rowQuerier interface {
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

func highestID(ctx context.Context, db rowQuerier, table idTable) (id int64, err error) {
	err = db.QueryRowContext(ctx, `SELECT coalesce(max(id), 0) FROM `+string(table)).Scan(&id)
	return id, err
}
