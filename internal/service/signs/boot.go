package signs

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/tolerate"
)

// shutdownLines selects the end of a shutdown, and logind's announcement of it (SD_MESSAGE_SHUTDOWN).
const shutdownLines = "_PID=1 UNIT=shutdown.target + _UID=0 MESSAGE_ID=98268866d1d54a499c4e98921d93bc40"

// cardReset is WDIOF_CARDRESET of linux/watchdog.h: "the card previously reset the CPU".
const cardReset = 0x20

// maxRecord bounds what is read of a file of pstore, in bytes.
const maxRecord = 1 << 20

var panicLine = regexp.MustCompile(`Kernel panic - not syncing: .*`)

// Traces reads what the previous boot of this host has left.
type Traces struct {
	Runner    run.Runner
	Root, Sys string
	Boot      string    // the ID of this boot
	Booted    time.Time // its start
}

// Find examines the end of the previous boot. logged is the last boot that the cluster's log knows, or "". It counts only if the
// journal has no earlier boot. What cannot be read is unknown.
func (t Traces) Find(ctx context.Context, logged string) api.BootFindings {
	found := api.BootFindings{Boot: t.Boot, Previous: logged, Clean: api.Unknown, Watchdog: t.watchdog()}
	tolerate.Log(ctx, "read the journal of the previous boot", t.readJournal(ctx, &found))

	since := t.Booted.Add(-Life)
	if !found.LastEntry.IsZero() {
		since = found.LastEntry.Add(-time.Minute)
	}
	found.Panic = t.panicSince(since)
	return found
}

func (t Traces) readJournal(ctx context.Context, found *api.BootFindings) error {
	last, boot, err := t.entries(ctx, "", "--boot=-1", "--lines=1")
	if err != nil || len(last) == 0 || len(boot) != 32 || withDashes(boot) == t.Boot {
		return err
	}
	found.Previous = withDashes(boot)
	found.LastEntry = last[0].Time

	lines, _, err := t.entries(ctx, errorLines, "--boot="+boot, backlog)
	if err != nil {
		return err
	}
	found.Lines = Latest(lines, found.LastEntry.Add(-Life))

	shutdowns, _, err := t.entries(ctx, shutdownLines, "--boot="+boot, "--lines=1")
	if err != nil {
		return err
	}
	// A soft reboot announces a shutdown too, and the same boot goes on.
	found.Clean = api.YesNo(len(shutdowns) > 0 && found.LastEntry.Sub(shutdowns[0].Time) < 2*Life)
	return nil
}

// entries returns some entries of the journal, and the boot of the last.
func (t Traces) entries(ctx context.Context, matches string, options ...string) (lines []api.HostLine, boot string, _ error) {
	result, err := t.Runner.Run(ctx, journalctl(matches, options...))
	if err != nil {
		return nil, "", err
	}
	for data := range bytes.Lines(result.Stdout) {
		if line, id, ok := parseEntry(data); ok {
			lines = append(lines, line)
			boot = id
		}
	}
	return lines, boot, nil
}

// withDashes converts the journal's form of a boot ID to the kernel's.
func withDashes(id string) string {
	return strings.Join([]string{id[:8], id[8:12], id[12:16], id[16:20], id[20:]}, "-")
}

// watchdog returns whether a watchdog has reset this host. Many drivers cannot tell, softdog among them.
func (t Traces) watchdog() string {
	hasFlag := func(path string) bool {
		text, _ := os.ReadFile(path)                                          //nolint:errcheck // the driver then cannot tell
		flags, _ := strconv.ParseUint(strings.TrimSpace(string(text)), 0, 32) //nolint:errcheck // likewise
		return flags&cardReset != 0
	}
	devices, _ := filepath.Glob(t.Sys + "/class/watchdog/*") // fails only for a bad pattern
	allCanTell := len(devices) > 0
	for _, device := range devices {
		if hasFlag(device + "/bootstatus") {
			return api.Yes
		}
		allCanTell = allCanTell && hasFlag(device+"/options")
	}
	if allCanTell {
		return api.No
	}
	return api.Unknown
}

// panicSince returns the message of a panic in pstore, or in the archive to which systemd-pstore moves its records.
func (t Traces) panicSince(since time.Time) (message string) {
	visit := func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() && strings.HasPrefix(entry.Name(), "dmesg") && message == "" {
			message = panicIn(path, since)
		}
		return nil
	}
	for _, dir := range []string{t.Sys + "/fs/pstore", t.Root + "/var/lib/systemd/pstore"} {
		_ = filepath.WalkDir(dir, visit) //nolint:errcheck // visit returns no error
	}
	return message
}

// panicIn returns "" for a record that is older than since, or cannot be read.
func panicIn(path string, since time.Time) string {
	file, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil || info.ModTime().Before(since) {
		return ""
	}
	text, _ := io.ReadAll(io.LimitReader(file, maxRecord)) //nolint:errcheck // the part that was read may have the message
	return Plain(string(panicLine.Find(text)))
}
