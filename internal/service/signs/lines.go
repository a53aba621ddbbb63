package signs

import (
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"virtlvm/internal/api"
)

// Sources of a line.
const (
	Kernel  = "kernel"
	Sanlock = "sanlock"
	Wdmd    = "wdmd"
	Systemd = "systemd"
)

// Limits of the lines that are kept.
const (
	// Life is how long signs are kept.
	Life = 15 * time.Minute
	// perTopic keeps a flood on one topic from displacing the line that tells the cause.
	perTopic = 5
	maxText  = 200 // bytes
)

// Topic is what a line is about.
type Topic int

// Topics.
const (
	Other        Topic = iota
	Renewal            // sanlock cannot renew a host lease
	Reset              // wdmd has stopped feeding the watchdog
	DeviceError        // a block device or its transport has failed
	OutOfMemory        // of the whole host, and not of one control group
	KernelFault        // an oops, a lockup or an uncorrected hardware error
	SanlockEnded       // its service has failed
	DaemonEnded        // that of virtlvmd has
)

// The patterns are anchored, because a line can contain the name of any user's process.
var topics = []struct {
	source  string
	pattern *regexp.Regexp
	topic   Topic
}{
	{Sanlock, regexp.MustCompile(`\bs\d+ (renewal error|delta_renew (read|write) (timeout|rv|error|time)|check_our_lease)`), Renewal},
	{Wdmd, regexp.MustCompile(`^(test failed|/dev/watchdog\d* closed unclean)`), Reset},
	{Kernel, regexp.MustCompile(`^Out of memory`), OutOfMemory},
	{Kernel, regexp.MustCompile(`^(BUG: |kernel BUG at |Oops|Kernel panic|(NMI )?watchdog: (BUG: soft lockup|.{0,30}hard LOCKUP)|` +
		`mce: \[Hardware Error\]: CPU \d+: Machine Check Exception)`), KernelFault},
	{Kernel, regexp.MustCompile(`^((Buffer )?I/O error|critical \w+ error|recoverable transport error|device offline error|` +
		`connection\d+:\d+: |rport-\S+ blocked|sd \d+:\S+ rejecting I/O|nvme)`), DeviceError},
	{Systemd, regexp.MustCompile(`^sanlock\.service: (Failed with result|Main process exited)`), SanlockEnded},
	{Systemd, regexp.MustCompile(`^virtlvmd\.service: (Failed with result|Main process exited|Watchdog timeout)`), DaemonEnded},
}

// TopicOf classifies a line.
func TopicOf(line api.HostLine) Topic {
	for _, t := range topics {
		if t.source == line.Source && t.pattern.MatchString(line.Text) {
			return t.topic
		}
	}
	return Other
}

// Latest returns the last lines of each topic that are newer than since, in their order, and each as one short, printable line.
func Latest(lines []api.HostLine, since time.Time) (kept []api.HostLine) {
	counts := map[Topic]int{}
	for _, line := range slices.Backward(lines) {
		line.Source = Plain(line.Source)
		line.Text = Plain(line.Text)
		topic := TopicOf(line)
		if line.Time.After(since) && counts[topic] < perTopic {
			counts[topic]++
			kept = append(kept, line)
		}
	}
	slices.Reverse(kept)
	return kept
}

// Plain shortens a text, and replaces what is not printable.
func Plain(text string) string {
	printable := func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}
	text = api.OneLine(strings.Map(printable, text))
	return strings.ToValidUTF8(text[:min(len(text), maxText)], "")
}
