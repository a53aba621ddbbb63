package guestfiles

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"virtlvm/internal/api"
	"virtlvm/internal/base/limit"
)

// OSTree, as in CoreOS and the image mode of Enterprise Linux, keeps several roots in /ostree/deploy/NAME/deploy. The boot loader
// selects one of these deployments, and all share /ostree/deploy/NAME/var.
const (
	deployDir      = "/ostree/deploy"
	maxBootEntries = 100
)

// bootEntry is a file of the Boot Loader Specification. That with the highest version is the default.
type bootEntry struct {
	version int
	link    string // to the deployment
}

func (t *tree) hasOSTree(dir string) bool { return t.hasEntries(path.Join(dir, deployDir)) }

// addBootEntry notes the default entry of a directory that is the guest's /boot, or contains it.
func (s *survey) addBootEntry(t *tree, dir string) error {
	for _, boot := range []string{".", "boot"} {
		entries := path.Join(dir, boot, "loader/entries")
		if !t.has(entries, syscall.S_IFDIR) {
			continue
		}
		entry, err := t.defaultEntry(entries)
		if entry.link != "" && !slices.Contains(s.entries, entry) {
			s.entries = append(s.entries, entry)
		}
		return err // OSTree links /boot/boot to /boot
	}
	return nil
}

func (t *tree) defaultEntry(dir string) (best bootEntry, _ error) {
	names, err := t.namesLike(dir, "ostree-*.conf", maxBootEntries)
	if err != nil {
		return bootEntry{}, err
	}
	for _, name := range names {
		rows, err := t.readTable(path.Join(dir, name))
		if err != nil {
			return bootEntry{}, err
		}
		entry, err := parseBootEntry(rows)
		if err != nil {
			return bootEntry{}, fmt.Errorf("the boot entry %q %w", name, err)
		}
		if entry.version > best.version {
			best = entry
		}
	}
	return best, nil
}

func parseBootEntry(rows [][]string) (entry bootEntry, err error) {
	for _, row := range rows {
		if row[0] == "version" {
			entry.version, err = strconv.Atoi(row[1])
		}
		for _, word := range row[1:] {
			if link, found := strings.CutPrefix(word, "ostree="); found && row[0] == "options" {
				entry.link = link
			}
		}
	}
	if err != nil || entry.version < 1 || !path.IsAbs(entry.link) {
		return bootEntry{}, errors.New("lacks its version or its deployment")
	}
	return entry, nil
}

// namesLike lists those entries of an optional directory that match a pattern.
func (t *tree) namesLike(dir, pattern string, most int) (matching []string, _ error) {
	names, err := t.Names(dir)
	if errors.Is(err, syscall.ENOENT) {
		return nil, nil
	}
	if err != nil {
		return nil, unreadable(dir, err)
	}
	for _, name := range names {
		if matches, err := path.Match(pattern, name); err == nil && matches {
			matching = append(matching, name)
		}
	}
	if err := limit.Check(len(matching), most, "files named "+pattern); err != nil {
		return nil, fmt.Errorf("%s %w; select a file system with --filesystem", dir, err)
	}
	return matching, nil
}

// enterDeployment makes the default deployment the root of a tree, as the guest's initramfs does.
func (r *Reader) enterDeployment(t *tree, root system) error {
	byHand := fmt.Sprintf("look below %s with --filesystem %s", deployDir, root.mountable)
	if len(r.survey.entries) != 1 {
		return api.Errorf(api.KindBadRequest, "it is unknown which OSTree deployment the guest boots, because %d file systems have "+
			"boot entries; %s", len(r.survey.entries), byHand)
	}
	link := r.survey.entries[0].link
	deployment, err := t.Resolve(link)
	stateRoot := path.Dir(path.Dir(deployment))
	if err != nil || path.Dir(stateRoot) != deployDir {
		return api.Errorf(api.KindBadRequest, "the guest's boot entry names %q, which is no OSTree deployment; %s", link, byHand)
	}

	binds := map[string]string{"/": deployment, "/var": path.Join(stateRoot, "var")}
	if t.has("/boot/loader", syscall.S_IFLNK) {
		binds["/boot"] = "/boot"
	} else { // CoreOS mounts it without an entry in fstab
		t.gaps["/boot"] = api.Errorf(api.KindBadRequest, "the guest's fstab does not name the device of /boot; %s", r.remedy())
	}
	t.gaps["/sysroot"] = api.Errorf(api.KindBadRequest, "/sysroot has all OSTree deployments; name other files, or %s", byHand)
	t.Appliance = bound{t.Appliance, binds}
	return nil
}
