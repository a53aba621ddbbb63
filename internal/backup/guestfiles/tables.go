package guestfiles

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"syscall"

	"virtlvm/internal/api"
	"virtlvm/internal/base/limit"
)

const (
	// maxTable limits the size of a guest's fstab and of its other configuration files, in bytes.
	maxTable  = 1 << 20
	maxMounts = 1000
	unitDir   = "/etc/systemd/system"
)

// mountEntry is a line of fstab(5), or a unit of systemd.mount(5).
type mountEntry struct {
	source, dir, kind string
	options           []string
}

// isStored is false for proc, tmpfs and the like, and for a directory that is bound to itself.
func (e mountEntry) isStored() bool {
	namedFreely := slices.Contains([]string{"overlay", "virtiofs", "9p", "zfs", "ceph"}, e.kind) || strings.HasPrefix(e.kind, "fuse")
	isBoundToItself := path.Clean(e.source) == e.dir && slices.Contains(e.options, "bind")
	return (namedFreely || strings.ContainsAny(e.source, "/=")) && !isBoundToItself
}

// isManual reports whether the guest mounts it only on request.
func (e mountEntry) isManual() bool {
	return slices.Contains(e.options, "noauto") && !slices.Contains(e.options, "x-systemd.automount")
}

// option returns the value of the last option with a name.
func (e mountEntry) option(name string) (value string, found bool) {
	for _, option := range slices.Backward(e.options) {
		if value, found := strings.CutPrefix(option, name+"="); found {
			return value, true
		}
	}
	return "", false
}

// storedMounts returns the mounts of stored data below the root, by their directories. Of several, the guest sees the last.
func (t *tree) storedMounts() (map[string]mountEntry, error) {
	lines, err := t.readFstab("/etc/fstab")
	if err != nil {
		return nil, err
	}
	units, err := t.readMountUnits()
	if err != nil {
		return nil, err
	}
	entries := map[string]mountEntry{}
	for _, entry := range slices.Concat(lines, units) {
		_, isRepeated := entries[entry.dir]
		isAlternative := isRepeated && entry.isManual()
		isBelowRoot := path.IsAbs(entry.dir) && entry.dir != "/"
		if entry.isStored() && isBelowRoot && !isAlternative {
			entries[entry.dir] = entry
		}
	}
	if err := limit.Check(len(entries), maxMounts, "mounts"); err != nil {
		return nil, fmt.Errorf("the guest %w; select a file system with --filesystem", err)
	}
	return entries, nil
}

func (t *tree) readFstab(name string) (entries []mountEntry, _ error) {
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace
	rows, err := t.readTable(name)
	for _, row := range rows {
		row = append(row, "", "") // the type and the options can be missing
		entries = append(entries, mountEntry{
			source: unescape(row[0]), dir: path.Clean(unescape(row[1])), kind: row[2], options: strings.Split(unescape(row[3]), ","),
		})
	}
	return entries, err
}

// readMountUnits returns the units that the administrator has written, as Ignition does for CoreOS.
func (t *tree) readMountUnits() (entries []mountEntry, _ error) {
	if !t.has(unitDir, syscall.S_IFDIR) {
		return nil, nil
	}
	names, err := t.namesLike(unitDir, "*.mount", maxMounts)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		isSnap := strings.HasPrefix(strings.TrimPrefix(name, "var-lib-snapd-"), "snap-") // the image of a program
		if isSnap || !t.has(path.Join(unitDir, name), syscall.S_IFREG) {
			continue
		}
		text, err := t.readText(path.Join(unitDir, name))
		if err != nil {
			return nil, err
		}
		entry := parseMountUnit(text)
		entry.options = slices.DeleteFunc(entry.options, func(option string) bool { return option == "noauto" }) // a unit ignores it
		if !t.isEnabled(name) && !t.isEnabled(strings.TrimSuffix(name, ".mount")+".automount") {
			entry.options = append(entry.options, "noauto")
		}
		entries = append(entries, entry)
	}
	return entries, nil
}

func parseMountUnit(text string) mountEntry {
	settings := map[string]string{}
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(line, "=")
		settings[strings.TrimSpace(key)] = strings.ReplaceAll(strings.TrimSpace(value), "%%", "%")
	}
	return mountEntry{
		source: settings["What"], dir: path.Clean(settings["Where"]), kind: settings["Type"], options: strings.Split(settings["Options"], ","),
	}
}

// isEnabled reports whether one of the usual targets starts a unit.
func (t *tree) isEnabled(unit string) bool {
	for _, target := range []string{"local-fs", "remote-fs", "multi-user", "default"} {
		for _, dependency := range []string{"wants", "requires"} {
			if t.has(path.Join(unitDir, target+".target."+dependency, unit), syscall.S_IFLNK) {
				return true
			}
		}
	}
	return false
}

// readTable returns the lines of an optional file that have at least two fields.
func (t *tree) readTable(name string) (rows [][]string, _ error) {
	text, err := t.readText(name)
	for line := range strings.Lines(text) {
		if fields := strings.Fields(line); len(fields) >= 2 && !strings.HasPrefix(fields[0], "#") {
			rows = append(rows, fields)
		}
	}
	return rows, err
}

// readText returns the content of an optional configuration file.
func (t *tree) readText(name string) (string, error) {
	resolved, err := t.Resolve(name)
	if errors.Is(err, syscall.ENOENT) {
		return "", nil
	}
	if err != nil {
		return "", unreadable(name, err)
	}
	stat, err := t.Stat(resolved)
	if err != nil {
		return "", unreadable(name, err)
	}
	table := file{resolved, stat}
	if table.kind() != api.FileRegular || table.Size > maxTable {
		return "", fmt.Errorf("%s is no regular file of at most %s; select a file system with --filesystem", name, api.FormatSize(maxTable))
	}
	var text strings.Builder
	if err := t.copyContent(table, &text); err != nil {
		return "", err
	}
	return text.String(), nil
}
