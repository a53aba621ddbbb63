// Package crash finds the QEMU processes that have crashed during a command, in libvirt's logs of the guests.
package crash

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/libvirt/running"
)

// LogDir is the directory of libvirt's logs of the guests.
const LogDir = "/var/log/libvirt/qemu"

var callCrash = api.PeerCall[query, string]{Path: "/v1/peer/guest/crash"}

const (
	noticeTimeout = 3 * time.Second // for libvirt to notice that a process has ended
	noticePause   = 50 * time.Millisecond
	peerTimeout   = 2 * noticeTimeout
)

// Finder reads the logs of this host, and asks the destination of a migration for its own.
type Finder struct {
	Host    string
	Root    string // the prefix of LogDir; empty on a real host
	Observe func(name, uuid string) (running.Snapshot, error)
	Peers   api.Caller
}

// query has an age instead of a time, because the clocks of the hosts can differ.
type query struct {
	Guest string        `json:"guest"`
	Age   time.Duration `json:"age"` // of the command
}

// PeerRoute answers the Finder of another host.
func (f Finder) PeerRoute() api.PeerRoute {
	return callCrash.Handle(func(ctx context.Context, _ string, q query) (string, error) {
		return f.local(ctx, q.Guest, time.Now().Add(-q.Age)), nil
	})
}

// During describes each crash of a guest that a command works on.
func (f Finder) During(ctx context.Context, c command.Command) (all []api.Warning) {
	add := func(guest, host, line string) {
		const format = "the QEMU process of guest %s crashed on %s during the command; the last message in %s/%[1]s.log is: %.500[4]s"
		if line != "" {
			all = append(all, api.Warning{Code: api.WarnCrashed, Host: host, Message: fmt.Sprintf(format, guest, host, LogDir, line)})
		}
	}
	for _, guest := range guests(c) {
		add(guest, f.Host, f.local(ctx, guest, c.Created))
		if host := destination(c); host != "" {
			add(guest, host, f.remote(ctx, host, query{guest, time.Since(c.Created)}))
		}
	}
	return all
}

// guests returns the names of the guests that a command works on.
func guests(c command.Command) (names []string) {
	var test struct{ Name string } // of the transient guest
	if c.Kind == api.KindBackupTest && json.Unmarshal(c.Plan, &test) == nil {
		return []string{test.Name}
	}
	for _, t := range c.Targets {
		if t.Volume.VG == "" {
			names = append(names, t.Name)
		}
	}
	return names
}

// destination returns the other host on which a command starts a QEMU process, or "".
func destination(c command.Command) string {
	var migration api.MigrateArgs
	var move api.GuestMoveArgs
	switch {
	case c.Kind == api.KindGuestMigrate && json.Unmarshal(c.Plan, &migration) == nil && !migration.Offline:
		return migration.To
	case c.Kind == api.KindGuestMove && json.Unmarshal(c.Args, &move) == nil:
		return move.ToHost
	}
	return ""
}

func (f Finder) remote(ctx context.Context, host string, q query) (line string) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	var err error
	line, err = callCrash.Do(ctx, f.Peers, host, q)
	tolerate.Log(ctx, "ask a host about a crash", err) // the host may be down
	return line
}

func (f Finder) local(ctx context.Context, guest string, since time.Time) string {
	ctx, cancel := context.WithTimeout(ctx, noticeTimeout)
	defer cancel()
	for ctx.Err() == nil && f.unnoticed(guest) {
		time.Sleep(noticePause)
	}
	return f.Since(guest, since)
}

// Since returns the line of a guest's log that best explains its latest crash since a time, or "" if there was none.
func (f Finder) Since(guest string, since time.Time) string {
	return lastCrash(readTail(filepath.Join(f.Root+LogDir, filepath.Base(guest)+".log"), since), since)
}

// unnoticed reports whether a guest has a status file but no process. libvirt writes to the log before it removes that file.
func (f Finder) unnoticed(guest string) bool {
	snap, _ := f.Observe(guest, "") //nolint:errcheck // the engine reports a failure
	for _, g := range snap.ByUUID {
		if g.Name == guest && g.PID != 0 && g.State != "" && g.Alive != running.Alive {
			return true
		}
	}
	return false
}
