package lunwatch

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"virtlvm/internal/base/directio"
	"virtlvm/internal/san/lvm"
)

// watched is a LUN with the history of its reads.
type watched struct {
	LUN
	pending   *probe // at most one, because a hanging read cannot be cancelled
	lateReads int    // in a row
	// listedSize is the kernel's size of the device at the last listing.
	listedSize string
}

// probe is one read. Its results are valid once done is closed.
type probe struct {
	began time.Duration // uptime
	done  chan struct{}
	took  time.Duration
	err   error
}

func (w *Watch) needsListing(l *watched) bool {
	isFaulty := l.Device == "" || l.Flagged || l.ReadErr != nil
	return isFaulty || w.attribute(l.Device, "size") != l.listedSize
}

// update takes over a listing. LVM has just read the device that it names, so an error on another one is obsolete.
func (l *watched) update(vg lvm.VG, member lvm.Member) {
	if member.Device != "" {
		l.LastDevice = member.Device
		l.ReadErr = nil
	}
	l.VG = vg.Name
	l.ExtentSize = vg.ExtentSize
	l.Member = member
}

// probeAll reads all LUNs side by side, and waits for at most slowRead.
func (w *Watch) probeAll(ctx context.Context) {
	for _, l := range w.all() {
		l.collect()
		if l.pending == nil && l.LastDevice != "" {
			l.pending = w.start(l.LastDevice)
		}
	}

	waiting, cancel := context.WithTimeout(ctx, slowRead)
	defer cancel()
	for _, l := range w.all() {
		if l.pending == nil {
			continue
		}
		select {
		case <-l.pending.done:
		case <-waiting.Done():
		}
		l.collect()
	}
}

func (w *Watch) start(device string) *probe {
	p := &probe{began: w.Uptime(), done: make(chan struct{})}
	go func() {
		defer close(p.done)
		p.err = readBlock(filepath.Join(w.Root, device), 0)
		p.took = w.Uptime() - p.began
	}()
	return p
}

// collect takes the result of a read that has returned.
func (l *watched) collect() {
	if l.pending == nil || !isClosed(l.pending.done) {
		return
	}
	l.ReadErr = l.pending.err
	l.lateReads++
	if l.pending.took <= slowRead {
		l.lateReads = 0
	}
	l.pending = nil
}

func isClosed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

func (w *Watch) conditionOf(l *watched) Condition {
	switch {
	case l.pending != nil && w.Uptime()-l.pending.began >= hangAfter:
		return Hanging
	case l.Device == "", l.ReadErr != nil:
		return Missing
	case w.attribute(l.Device, "ro") == "1":
		return ReadOnly
	case l.lateReads >= slowReads:
		return Slow
	}
	return Works
}

// attribute returns a sysfs attribute of a device, or "" if it cannot be read.
func (w *Watch) attribute(device, name string) string {
	node, err := filepath.EvalSymlinks(filepath.Join(w.Root, device))
	if err != nil {
		return ""
	}
	value, err := os.ReadFile(filepath.Join(w.Sys, "class/block", filepath.Base(node), name))
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(value))
}

// readBlock bypasses the page cache.
func readBlock(path string, offset int64) error {
	f, err := directio.Open(path, os.O_RDONLY)
	if err != nil {
		return err
	}
	err = directio.WithBuffer(directio.Block, func(buffer []byte) error {
		_, err := f.ReadAt(buffer, offset)
		return err
	})
	return errors.Join(err, f.Close())
}
