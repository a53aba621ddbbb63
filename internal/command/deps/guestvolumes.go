package deps

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/san/lvm"
)

var notAlphanumeric = regexp.MustCompile(`[^A-Za-z0-9]+`)

// DiskVolumeName returns VG/GUEST-TARGET. A name that LVM would refuse is simplified, and a hash keeps it unique.
func DiskVolumeName(vg, guest, target string) string {
	const longest = 64 // device-mapper limits the VG and LV names together
	if name := vg + "/" + guest + "-" + target; len(guest) <= longest && lvm.CheckName(name) == nil {
		return name
	}
	return fmt.Sprintf("%s/guest-%.32s-%.4x-%s", vg, notAlphanumeric.ReplaceAllString(guest, "."), sha256.Sum256([]byte(guest)), target)
}

// NewVolumes are the existing volumes that a command has created, by name.
type NewVolumes map[string]model.Volume

// Incomplete returns the sorted names of those that the command has not completed.
func (vs NewVolumes) Incomplete(key string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(vs)), func(name string) bool { return !vs[name].HasTag(model.TagIncomplete + key) })
}

// CreatedVolumes returns those of the named volumes that a command has created.
func (d Deps) CreatedVolumes(ctx context.Context, key string, names []string) (NewVolumes, error) {
	made := NewVolumes{}
	for _, name := range names {
		switch v, err := d.Engine.Lookup(ctx, name); {
		case err != nil && !IsNotFound(err):
			return nil, err
		case err == nil && v.HasTag(model.TagCommand+key):
			made[name] = v
		}
	}
	return made, nil
}

// DiscardVolumes applies DiscardCopy to each incomplete volume.
func (d Deps) DiscardVolumes(ctx context.Context, key string, made NewVolumes) (notes string, err error) {
	for _, name := range made.Incomplete(key) {
		note, err := d.DiscardCopy(ctx, activation.Work{Key: key}, name)
		if err != nil {
			return "", err
		}
		notes += note
	}
	return notes, nil
}

// InvestigateNewGuest judges a command that completes its volumes after it has defined a guest with them.
func (d Deps) InvestigateNewGuest(ctx context.Context, c command.Command, guest string, made NewVolumes, done command.Verdict, failed func(reason string) command.Verdict) command.Verdict {
	left := made.Incomplete(c.Key)
	switch {
	case len(made) == 0:
		return failed(c.Executor + " became unavailable, and none of the new volumes exists")
	case len(left) == 0:
		return done
	case len(left) < len(made):
		return NotYet("guest %s is defined on %s, which completes the command when it returns", guest, c.Executor)
	}
	if err := d.Engine.Free(ctx, activation.Work{Key: c.Key}, made[left[0]], model.RoleWritable); err != nil {
		return NotYet("the command may still be running: %v", err)
	}
	return failed(fmt.Sprintf("%s is unavailable; unless it returns, remove the incomplete volumes with 'virtlvm volume delete': %s", c.Executor, strings.Join(left, ", ")))
}
