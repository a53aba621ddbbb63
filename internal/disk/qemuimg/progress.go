package qemuimg

import (
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
)

var (
	// percentage is what qemu-img -p prints. Each run ends its output with a newline.
	percentage   = regexp.MustCompile(`\((\d+(?:\.\d+)?)/100%\)`)
	announcement = regexp.MustCompile(`(?m)^phase (\d+) (.*)\n`)
	stall        = regexp.MustCompile(`\nstalled (.*)\n`)
)

// Report prints the progress of a run, from 0 to 1, as qemu-img does.
func Report(w io.Writer, done float64) { _, _ = fmt.Fprintf(w, "(%.2f/100%%)\r", 100*done) }

// Stall says that a program waits for a path or, if that is empty, no longer does.
func Stall(w io.Writer, path string) { _, _ = fmt.Fprintf(w, "\nstalled %q\n", path) }

// Stalled returns the path for which a program waits according to its output, or "".
func Stalled(out string) (path string) {
	if all := stall.FindAllStringSubmatch(out, -1); all != nil {
		path, _ = strconv.Unquote(all[len(all)-1][1]) //nolint:errcheck // it is only shown
	}
	return path
}

// Announce names the run of qemu-img that follows, for a program that runs several. bytes is the size of its data.
func Announce(w io.Writer, phase string, bytes int64) {
	if w != nil {
		_, _ = fmt.Fprintf(w, "phase %d %s\n", bytes, phase) // a lost line only costs the progress
	}
}

// Announced returns the last announcement in a program's output, if there is one.
func Announced(out string) (phase string, bytes int64) {
	all := announcement.FindAllStringSubmatch(out, -1)
	if len(all) == 0 {
		return "", 0
	}
	bytes, _ = strconv.ParseInt(all[len(all)-1][1], 10, 64) //nolint:errcheck // the pattern admits only digits
	return all[len(all)-1][2], bytes
}

// Fraction returns the progress of the current run of qemu-img, from 0 to 1. It is 0 between runs.
func Fraction(out string) float64 {
	out = stall.ReplaceAllString(out, "")
	all := percentage.FindAllStringSubmatch(out[strings.LastIndexByte(out, '\n')+1:], -1)
	if len(all) == 0 {
		return 0
	}
	percent, err := strconv.ParseFloat(all[len(all)-1][1], 64)
	if err != nil || percent > 100 {
		return 0
	}
	return percent / 100
}

// WithoutProgress removes the percentages and announcements from a program's output.
func WithoutProgress(out string) string {
	return percentage.ReplaceAllString(announcement.ReplaceAllString(stall.ReplaceAllString(out, ""), ""), "")
}
