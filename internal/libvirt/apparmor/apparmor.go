// Package apparmor corrects the rules for disk images in the profile that libvirt generates for a running guest
// (decision 83). The rules last until libvirt generates the profile again.
package apparmor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"virtlvm/internal/base/atomicfile"
	"virtlvm/internal/base/run"
)

// Access is what a guest may do with an image.
type Access int

// Levels of access, in ascending order.
const (
	None Access = iota
	Read
	Write
)

// Profiles are those of this host's guests. The zero value confines none.
type Profiles struct {
	Root   string // prefix of paths; empty on a real host
	Runner run.Runner
	// Resolve follows the symbolic links in a path, with a deadline.
	Resolve func(ctx context.Context, path string) (string, error)
}

func (p Profiles) profile(uuid string) string {
	return p.Root + "/etc/apparmor.d/libvirt/libvirt-" + filepath.Base(uuid)
}

// Confines reports whether libvirt has generated rules for a guest. It removes them when the guest stops.
func (p Profiles) Confines(uuid string) bool {
	_, err := os.Stat(p.profile(uuid) + ".files")
	return p.Runner != nil && err == nil
}

// Covers reports whether a guest's profile has a rule for an image.
func (p Profiles) Covers(ctx context.Context, uuid, path string) bool {
	text, unread := os.ReadFile(p.profile(uuid) + ".files")
	path, err := p.Resolve(ctx, path)
	return unread == nil && err == nil && strings.Contains(string(text), `"`+path+`"`)
}

// Set gives a guest exactly the stated access to some images, by path. It keeps all other rules.
func (p Profiles) Set(ctx context.Context, uuid string, images map[string]Access) error {
	if err := p.set(ctx, p.profile(uuid), images); err != nil {
		return fmt.Errorf("cannot update the AppArmor profile %s: %w", p.profile(uuid), err)
	}
	return nil
}

func (p Profiles) set(ctx context.Context, profile string, images map[string]Access) error {
	resolved := map[string]Access{}
	for path, access := range images {
		target, err := p.Resolve(ctx, path)
		switch {
		case err != nil:
			return err
		case !strings.ContainsAny(target, `"*?[]{}^\`) && !strings.ContainsFunc(target, unicode.IsControl): // never a pattern
			resolved[target] = max(resolved[target], access)
		}
	}
	file := profile + ".files"
	before, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	after := string(before)
	for _, path := range slices.Sorted(maps.Keys(resolved)) {
		after = withAccess(after, path, resolved[path])
	}
	if after == string(before) {
		return nil
	}
	if err := atomicfile.Write(file, []byte(after), 0o644); err != nil {
		return err
	}
	if _, err = p.Runner.Run(ctx, run.Cmd{Name: "apparmor_parser", Args: []string{"--replace", "--skip-cache", profile}}); err != nil {
		return errors.Join(err, atomicfile.Write(file, before, 0o644)) // so that the next call loads it
	}
	return nil
}

// withAccess edits rules in the format of virt-aa-helper. A denial overrides any grant, including the write access that
// libvirt appends for every image below one that it labels.
func withAccess(rules, path string, access Access) string {
	read, write, deny := `  "`+path+`" rk,`+"\n", `  "`+path+`" rwk,`+"\n", `  deny "`+path+`" w,`+"\n"
	want := map[Access]string{Read: read + deny, Write: write}[access]
	has := func(rule string) bool { return strings.Contains(rules, rule) }
	if access == Read && has(read) && has(deny) || access == Write && has(write) && !has(deny) {
		return rules
	}
	return strings.NewReplacer(read, "", write, "", deny, "").Replace(rules) + want
}
