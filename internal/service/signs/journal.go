package signs

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
)

// errorLines selects the errors of the kernel, and the warnings of sanlock and wdmd and those of systemd about the daemons. Only
// journald sets the fields that begin with an underscore; see systemd.journal-fields(7).
const errorLines = `_TRANSPORT=kernel PRIORITY=0 PRIORITY=1 PRIORITY=2 PRIORITY=3
	+ _SYSTEMD_UNIT=sanlock.service _SYSTEMD_UNIT=wdmd.service PRIORITY=0 PRIORITY=1 PRIORITY=2 PRIORITY=3 PRIORITY=4
	+ _PID=1 UNIT=sanlock.service UNIT=virtlvmd.service PRIORITY=3 PRIORITY=4`

// backlog is the number of earlier lines that are read.
const backlog = "--lines=300"

// journalctl prints fields of more than 4096 bytes as null, so a line of its output is short.
func journalctl(matches string, options ...string) run.Cmd {
	format := []string{"--quiet", "--no-pager", "--output=json", "--output-fields=MESSAGE,_TRANSPORT,_SYSTEMD_UNIT"}
	return run.Cmd{Name: "journalctl", Args: slices.Concat(format, options, strings.Fields(matches)), Timeout: 20 * time.Second}
}

// Follower is run.Exec.Follow.
type Follower func(ctx context.Context, cmd run.Cmd, each func(line []byte)) error

// Follow passes the latest error lines of this boot to add, and then each new one, until ctx ends or journalctl fails.
//
// The daemon's sandbox hides /dev/kmsg, and wdmd writes only to the journal.
func Follow(ctx context.Context, follow Follower, add func(api.HostLine)) error {
	return follow(ctx, journalctl(errorLines, "--follow", "--boot", backlog), func(data []byte) {
		if line, _, ok := parseEntry(data); ok && line.Text != "" {
			add(line)
		}
	})
}

// parseEntry parses a line of journalctl's JSON. It also returns the ID of the entry's boot, without dashes.
func parseEntry(data []byte) (line api.HostLine, boot string, ok bool) {
	var entry struct {
		Micros    string          `json:"__REALTIME_TIMESTAMP"`
		Boot      string          `json:"_BOOT_ID"`
		Transport string          `json:"_TRANSPORT"`
		Unit      string          `json:"_SYSTEMD_UNIT"`
		Message   json.RawMessage `json:"MESSAGE"`
	}
	if json.Unmarshal(data, &entry) != nil {
		return line, "", false
	}
	micros, err := strconv.ParseInt(entry.Micros, 10, 64)
	if err != nil {
		return line, "", false
	}

	line = api.HostLine{Time: time.UnixMicro(micros).UTC(), Source: Systemd, Text: messageOf(entry.Message)}
	if entry.Transport == Kernel {
		line.Source = Kernel
	} else if service, isService := strings.CutSuffix(entry.Unit, ".service"); isService {
		line.Source = service
	}
	return line, entry.Boot, true
}

// messageOf decodes a field, which is an array of bytes if it is not printable.
func messageOf(field json.RawMessage) string {
	var text string
	if json.Unmarshal(field, &text) == nil {
		return text
	}
	var binary []byte
	if json.Unmarshal(field, &binary) == nil {
		return string(binary)
	}
	return ""
}
