package crash

import (
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

// tailSize limits how much of a log is read. It has room for several starts of a large guest.
const tailSize = 256 << 10

// The log of a guest has lines from libvirt and from QEMU. Only some of the latter have a time.
var (
	libvirtLine = regexp.MustCompile(`^(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d+)\+0000: (.*)`)
	// startLine is the end of QEMU's command line, or a notice that follows it at each start.
	startLine = regexp.MustCompile(`^-msg timestamp=on|char device redirected to`)
	assertion = regexp.MustCompile(`(?i)assertion.*failed|code should not be reached`)
)

// readTail returns the last lines of a file, or none if it is missing or was last written before a time.
func readTail(path string, since time.Time) []string {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.ModTime().Before(since.Add(-time.Second)) { // the clock of a file system is coarse
		return nil
	}
	text, _ := io.ReadAll(io.NewSectionReader(f, max(0, info.Size()-tailSize), tailSize)) //nolint:errcheck // a part is better than nothing
	return strings.Split(string(text), "\n")
}

// lastCrash is Finder.Since for the lines of a log.
func lastCrash(lines []string, since time.Time) string {
	for i, line := range slices.Backward(lines) {
		m := libvirtLine.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		if at, err := time.Parse(time.DateTime, m[1]); err != nil || at.Before(since.Truncate(time.Millisecond)) {
			return ""
		}
		reason, stopped := strings.CutPrefix(m[2], "shutting down, reason=")
		if !stopped {
			continue
		}
		switch message := lastMessage(lines[:i], since); {
		case assertion.MatchString(message):
			return message
		case reason != "crashed":
		case strings.Contains(message, "load of migration failed"): // QEMU exits when the source gives up
		case message != "":
			return message
		default:
			return line
		}
	}
	return ""
}

// lastMessage returns the last line if QEMU has written it, unless it is known to precede a time.
func lastMessage(lines []string, since time.Time) string {
	for _, line := range slices.Backward(lines) {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		stamp, _, _ := strings.Cut(line, " ")
		at, err := time.Parse(time.RFC3339, stamp)
		if err == nil && at.Before(since) || libvirtLine.MatchString(line) || startLine.MatchString(line) {
			return ""
		}
		return line
	}
	return ""
}
