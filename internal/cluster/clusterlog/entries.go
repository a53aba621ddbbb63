package clusterlog

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"time"

	"virtlvm/internal/api"
)

// change is an entry that this host writes.
type change struct {
	entry     api.LogEntry
	replaces  bool // a stored entry with its ID
	isCurrent bool // its time is that at which it was recorded
}

// record is one version of an entry, as it is stored and sent.
type record struct {
	// Serial orders the records of one source.
	Serial int64 `json:"serial"`
	// Revision counts the changes of the entry.
	Revision int `json:"revision,omitempty"`
	// Position orders the entries of one host even if its clock was set back. It is 0 for an entry about an earlier time.
	Position int64 `json:"position,omitempty"`
	// Body is an api.LogEntry. It is passed on as it has arrived, with any fields of a later release.
	Body json.RawMessage `json:"body"`

	source  string
	arrival int64        // on this host
	entry   api.LogEntry // from Body
}

// outranks reports whether all hosts keep this version of an entry rather than another, in whichever order they arrive.
func (r record) outranks(other record) bool {
	return cmp.Or(
		cmp.Compare(r.Revision, other.Revision), other.entry.Time.Compare(r.entry.Time), cmp.Compare(other.source, r.source),
	) > 0
}

const recordColumns = `entries.arrival, source, serial, revision, position, body`

// scanRecord reads recordColumns. A body that is damaged gives an entry without an ID.
func scanRecord(row interface{ Scan(...any) error }) (record, error) {
	var r record
	if err := row.Scan(&r.arrival, &r.source, &r.Serial, &r.Revision, &r.Position, (*[]byte)(&r.Body)); err != nil {
		return record{}, err
	}
	if json.Unmarshal(r.Body, &r.entry) != nil {
		r.entry = api.LogEntry{}
	}
	return r, nil
}

func (t transaction) get(id string) (_ record, found bool, _ error) {
	r, err := scanRecord(t.row(`SELECT `+recordColumns+` FROM entries WHERE id = ?`, id))
	if errors.Is(err, sql.ErrNoRows) {
		return record{}, false, nil
	}
	return r, err == nil, err
}

func (s *store) get(id string) (e api.LogEntry, found bool, _ error) {
	err := s.read(func(tx transaction) error {
		r, exists, err := tx.get(id)
		e = r.entry
		found = exists
		return err
	})
	return e, found, err
}

// writer is a transaction that writes.
type writer struct {
	transaction
	db  *database
	now time.Time
}

// nextArrival follows the clock, so that the cursor of a client remains valid for a file that has replaced a damaged one.
func (w writer) nextArrival() int64 {
	w.db.last = max(w.db.last+1, w.now.UnixMicro())
	return w.db.last
}

func (w writer) insert(r record) error {
	at := r.entry.Time.UnixNano()
	err := w.exec(`INSERT INTO entries (arrival, id, time, source, serial, revision, position, body) VALUES (?, ?, ?, ?, ?, ?, ?, ?)`,
		r.arrival, r.entry.ID, at, r.source, r.Serial, r.Revision, r.Position, string(r.Body))
	if err != nil {
		return err
	}
	for _, key := range keysOf(r.entry) {
		if err := w.exec(`INSERT OR IGNORE INTO keys VALUES (?, ?, ?)`, key, at, r.arrival); err != nil {
			return err
		}
	}
	return nil
}

func (w writer) remove(r record) error {
	for _, key := range keysOf(r.entry) {
		if err := w.exec(`DELETE FROM keys WHERE key = ? AND time = ? AND arrival = ?`, key, r.entry.Time.UnixNano(), r.arrival); err != nil {
			return err
		}
	}
	return w.exec(`DELETE FROM entries WHERE arrival = ?`, r.arrival)
}

// apply stores changes of this host, all or none.
func (s *store) apply(changes []change) error {
	err := s.update(func(w writer) error { return w.applyAll(s.host, changes) })
	if err == nil {
		s.written.Add(1)
	}
	return err
}

func (w writer) applyAll(host string, changes []change) error {
	for _, c := range changes {
		if err := w.apply(c); err != nil {
			return err
		}
	}
	return w.advance(source{ID: w.db.source, Host: host, Serial: w.nextArrival(), Time: w.now})
}

func (w writer) apply(c change) error {
	earlier, exists, err := w.get(c.entry.ID)
	if err != nil || (exists && !c.replaces) {
		return err
	}
	body, err := json.Marshal(c.entry)
	if err != nil {
		return err
	}

	arrival := w.nextArrival()
	r := record{Serial: arrival, Body: body, source: w.db.source, arrival: arrival, entry: c.entry}
	if c.isCurrent {
		r.Position = arrival
	}
	if !exists {
		return w.insert(r)
	}

	r.Revision = earlier.Revision + 1
	if c.entry.Time.Equal(earlier.entry.Time) {
		r.Position = earlier.Position
	}
	if err := w.remove(earlier); err != nil {
		return err
	}
	return w.insert(r)
}

// prune removes the entries before a time, in steps that delay no other write for long.
func (s *store) prune(ctx context.Context, before time.Time) error {
	for removed := writeStep; removed == writeStep && ctx.Err() == nil; {
		err := s.update(func(w writer) error {
			old, err := w.records(`WHERE time < ? LIMIT ?`, before.UnixNano(), writeStep)
			if err != nil {
				return err
			}
			removed = len(old)
			for _, r := range old {
				if err := w.remove(r); err != nil {
					return err
				}
			}
			return w.exec(`DELETE FROM sources WHERE time < ?`, before.UnixNano())
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// records returns the records that the end of a query selects.
func (t transaction) records(clauses string, args ...any) (all []record, _ error) {
	err := t.each(`SELECT `+recordColumns+` FROM entries `+clauses, args, func(rows *sql.Rows) (bool, error) {
		r, err := scanRecord(rows)
		all = append(all, r)
		return true, err
	})
	return all, err
}
