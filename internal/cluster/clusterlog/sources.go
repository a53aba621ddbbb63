package clusterlog

import (
	"database/sql"
	"encoding/json"
	"time"
)

// source is one daemon of one host. A copy of the log has all its records up to Serial, or later versions of their entries.
type source struct {
	ID     string    `json:"id"`
	Host   string    `json:"host"`
	Serial int64     `json:"serial"`
	Time   time.Time `json:"time"` // of its latest write
}

// progress has the Serial of each source of a copy, by ID.
type progress map[string]int64

// part has the records of a source from After up to its Serial.
type part struct {
	source
	After   int64    `json:"after"`
	Records []record `json:"records,omitempty"`
}

// maxBatch is the size of the records in one message, in bytes. It is exceeded by at most one.
const maxBatch = 256 << 10

func (t transaction) sources() (all []source, _ error) {
	err := t.each(`SELECT id, host, serial, time FROM sources ORDER BY time DESC`, nil, func(rows *sql.Rows) (bool, error) {
		var s source
		var at int64
		err := rows.Scan(&s.ID, &s.Host, &s.Serial, &at)
		s.Time = time.Unix(0, at).UTC()
		all = append(all, s)
		return true, err
	})
	return all, err
}

// sources returns them with the latest first.
func (s *store) sources() (all []source, _ error) {
	err := s.read(func(tx transaction) (err error) {
		all, err = tx.sources()
		return err
	})
	return all, err
}

func (w writer) advance(s source) error {
	return w.exec(`INSERT INTO sources VALUES (?, ?, ?, ?)
		ON CONFLICT (id) DO UPDATE SET serial = excluded.serial, time = excluded.time WHERE excluded.serial > serial`,
		s.ID, s.Host, s.Serial, s.Time.UnixNano())
}

// compose returns a message with the progress of this copy, and with the first of what another copy lacks, unless theirs is nil.
func (s *store) compose(theirs progress) (message, error) {
	m := message{Has: progress{}}
	err := s.read(func(tx transaction) error {
		sources, err := tx.sources()
		if err != nil {
			return err
		}
		room := maxBatch
		for _, src := range sources {
			m.Has[src.ID] = src.Serial
			if theirs == nil || theirs[src.ID] >= src.Serial || m.More {
				continue
			}
			p, size, err := tx.part(src, theirs[src.ID], room)
			if err != nil {
				return err
			}
			m.Parts = append(m.Parts, p)
			room -= size
			m.More = room <= 0
		}
		return nil
	})
	return m, err
}

// part reads the records of a source after a serial number, until their size has reached room.
func (t transaction) part(src source, after int64, room int) (p part, size int, _ error) {
	p = part{source: src, After: after}
	query := `SELECT ` + recordColumns + ` FROM entries WHERE source = ? AND serial > ? AND serial <= ? ORDER BY serial`
	err := t.each(query, []any{src.ID, after, src.Serial}, func(rows *sql.Rows) (bool, error) {
		r, err := scanRecord(rows)
		if err != nil || r.entry.ID == "" {
			return true, err
		}
		p.Records = append(p.Records, r)
		size += len(r.Body)
		if size >= room {
			p.Serial = r.Serial
		}
		return size < room, nil
	})
	return p, size, err
}

// merge stores the parts that continue what this copy has. It returns those that were new to it, with the records that it has kept.
func (s *store) merge(parts []part) (added []part, _ error) {
	if len(parts) == 0 {
		return nil, nil
	}
	err := s.update(func(w writer) error {
		for _, p := range parts {
			kept, isNew, err := w.merge(p)
			if err != nil {
				return err
			}
			if isNew {
				added = append(added, part{source: p.source, Records: kept})
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return added, nil
}

func (w writer) merge(p part) (kept []record, isNew bool, _ error) {
	var has int64
	if err := w.row(`SELECT coalesce(max(serial), 0) FROM sources WHERE id = ?`, p.ID).Scan(&has); err != nil {
		return nil, false, err
	}
	// The file can have been replaced since the sender has asked, and another exchange can have brought the part.
	if has < p.After || has >= p.Serial {
		return nil, false, nil
	}

	for _, r := range p.Records {
		r.source = p.ID
		if r.Serial <= has || json.Unmarshal(r.Body, &r.entry) != nil || r.entry.ID == "" {
			continue
		}
		isKept, err := w.mergeRecord(r)
		if err != nil {
			return nil, false, err
		}
		if isKept {
			kept = append(kept, r)
		}
	}
	return kept, true, w.advance(p.source)
}

func (w writer) mergeRecord(r record) (isKept bool, _ error) {
	earlier, exists, err := w.get(r.entry.ID)
	if err != nil || (exists && !r.outranks(earlier)) {
		return false, err
	}
	if exists {
		if err := w.remove(earlier); err != nil {
			return false, err
		}
	}
	r.arrival = w.nextArrival()
	return true, w.insert(r)
}
