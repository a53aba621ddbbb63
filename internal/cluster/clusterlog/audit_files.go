package clusterlog

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// Releases 0.3.0 to 0.6.0 have kept the audit log in one file of JSON lines for each day (UTC) on which an entry began. The files are
// copied into the log. They remain until their retention ends, so a downgrade finds them.

const auditSuffix = ".jsonl"

// auditLine is the state of an entry. It replaces the earlier lines with its ID.
type auditLine struct {
	Version int    `json:"version"`
	ID      string `json:"id"`
	api.AuditEntry
	UUIDs map[string]string `json:"uuids"`
}

// imports is the state of the copy.
type imports struct {
	isDone atomic.Bool

	mu      sync.Mutex
	failure error
}

func (i *imports) repeat() { i.isDone.Store(false) }

// ImportAuditFiles returns when the files have been copied, or when that has failed. It does nothing after its first success.
func (l *Log) ImportAuditFiles() {
	l.imports.mu.Lock()
	defer l.imports.mu.Unlock()
	if l.imports.isDone.Swap(true) {
		return
	}
	paths, err := l.auditFiles()
	for _, path := range paths {
		err = errors.Join(err, l.importFile(path))
	}
	if err != nil && l.imports.failure == nil {
		l.Log.Error("cannot copy the audit log of an earlier release into the log", "err", err)
	}
	if err != nil {
		l.imports.repeat()
	}
	l.imports.failure = err
}

func (l *Log) importGap() *api.LogGap {
	l.imports.mu.Lock()
	defer l.imports.mu.Unlock()
	if l.imports.failure == nil {
		return nil
	}
	return &api.LogGap{Host: l.Host, Problem: "it cannot copy the audit log of an earlier release: " + api.OneLine(l.imports.failure.Error())}
}

func (l *Log) auditFiles() (paths []string, _ error) {
	entries, err := os.ReadDir(l.AuditDir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if filepath.Ext(e.Name()) == auditSuffix {
			paths = append(paths, filepath.Join(l.AuditDir, e.Name()))
		}
	}
	return paths, err
}

// importFile copies a file that is new or has grown since, as it does between a downgrade and the next upgrade.
func (l *Log) importFile(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	var isImported bool
	err = l.store.read(func(tx transaction) error {
		return tx.row(`SELECT count(*) FROM imports WHERE name = ? AND size = ?`, info.Name(), info.Size()).Scan(&isImported)
	})
	if err != nil || isImported {
		return err
	}

	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	for changes := range slices.Chunk(changesIn(text), writeStep) {
		if err := l.store.apply(changes); err != nil {
			return err
		}
	}
	l.Wake()
	return l.store.update(func(w writer) error { return w.exec(`REPLACE INTO imports VALUES (?, ?)`, info.Name(), info.Size()) })
}

// changesIn returns the last state of each entry in a file. It skips a line that a crash has torn, as those releases do.
func changesIn(text []byte) (all []change) {
	index := map[string]int{}
	for raw := range bytes.Lines(text) {
		var line auditLine
		if json.Unmarshal(raw, &line) != nil || line.Version != model.DirAudit.Version || line.ID == "" {
			continue
		}
		e := line.LogEntry()
		e.ID = line.ID
		e.UUIDs = line.UUIDs
		if _, isKnown := index[e.ID]; !isKnown {
			index[e.ID] = len(all)
			all = append(all, change{})
		}
		all[index[e.ID]] = change{entry: e, replaces: e.Result != api.AuditRunning}
	}
	return all
}

// pruneAuditFiles removes the days before that of a time.
func (l *Log) pruneAuditFiles(before time.Time) error {
	paths, err := l.auditFiles()
	for _, path := range paths {
		if filepath.Base(path) < before.UTC().Format(time.DateOnly)+auditSuffix {
			err = errors.Join(err, os.Remove(path))
		}
	}
	return err
}
