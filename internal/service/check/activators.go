package check

import (
	"context"
	"io/fs"
	"regexp"
	"slices"
	"strings"
)

// Activator is a line in a local script or unit that activates volume groups.
type Activator struct{ File, Line string }

// activates matches an activating vgchange, except -aay, which honors the autoactivation property.
var activates = regexp.MustCompile(`\bvgchange\b.*\s(?:-[b-zA-Z]*a|--activate)[ =]*[esl]?y\b`)

// gatherActivators scans the administrator's units and scripts. Distribution files under /usr are
// ignored.
func (s *Sources) gatherActivators(_ context.Context, f *Facts) {
	for _, pattern := range []string{
		"etc/systemd/system/*.service", "etc/systemd/system/*.service.d/*.conf", "etc/rc.local", "etc/rc.d/rc.local", "etc/crontab", "etc/cron.d/*",
	} {
		files, err := fs.Glob(s.Root, pattern)
		if err != nil {
			continue // only a bad pattern
		}
		for _, file := range files {
			info, err := fs.Stat(s.Root, file)
			const most = 1 << 20
			if err != nil || !info.Mode().IsRegular() || info.Size() > most {
				continue
			}
			data, err := fs.ReadFile(s.Root, file)
			if err != nil {
				continue
			}
			for text := range strings.Lines(string(data)) {
				text = strings.TrimSpace(text)
				if !strings.HasPrefix(text, "#") && activates.MatchString(text) {
					f.Activators = append(f.Activators, Activator{"/" + file, text})
				}
			}
		}
	}
}

// checkActivators reports commands that activate an entire managed VG, or all VGs.
func checkActivators(f *Facts) Result {
	var found findings
	for _, a := range f.Activators {
		words := strings.FieldsFunc(a.Line, func(r rune) bool { return strings.ContainsRune(" \t\"';&|", r) })
		others, ours := false, false
		for _, c := range f.VGs.Value {
			if slices.Contains(words, c.VG.Name) {
				ours, others = ours || c.Managed, others || !c.Managed
			}
		}
		if ours || !others {
			found.warn("remove the command, or restrict it to other volume groups", "%s activates every unlocked volume ('%s'), which blocks guests "+
				"on other hosts", a.File, a.Line)
		}
	}
	return found.result("")
}
