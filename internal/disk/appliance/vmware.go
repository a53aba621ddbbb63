package appliance

import (
	"context"
	"strings"

	"virtlvm/internal/api"
)

func (s *reading) readVMX(ctx context.Context) error {
	content, err := s.content(ctx, s.Descriptor)
	if err != nil {
		return err
	}
	err = s.checkPoweredOff()
	if err == nil {
		err = s.checkNoSnapshots(ctx)
	}
	if err == nil {
		err = s.parse(content, parseVMX)
	}
	if err != nil {
		return err
	}
	if err := s.inspect(ctx, s.findBeside); err != nil {
		return err
	}
	return s.checkDistinct()
}

// checkPoweredOff looks for the files that VMware keeps while a guest runs or is suspended. On NFS, its locks are
// called .lck-ID.
func (s *reading) checkPoweredOff() error {
	if found := s.dir.withExtension(".vmss"); len(found) > 0 {
		return invalid("%s is suspended (%q exists); resume it and shut it down, or remove that file if it is stale", s.Descriptor.Path, found[0])
	}
	locks := s.dir.matching(func(name string) bool { return strings.HasPrefix(name, ".lck-") })
	if found := append(s.dir.withExtension(".lck", ".vswp"), locks...); len(found) > 0 {
		return api.NewError(api.KindInUse, s.Descriptor.Path+" is still running or open in VMware (\""+printable(found[0])+"\" exists); shut it down, or remove that file if it is stale")
	}
	return nil
}

func (s *reading) checkNoSnapshots(ctx context.Context) error {
	for _, name := range s.dir.companions(s.Descriptor, ".vmsd") {
		f, err := s.dir.stat(name)
		if err != nil {
			return err
		}
		content, err := s.content(ctx, f)
		if err != nil {
			return err
		}
		text, err := decodeText(content)
		if err != nil {
			return invalid("cannot read %s: %v", f.Path, err)
		}
		list, err := new(Guest).parseSettings(text)
		if err != nil {
			return invalid("%s %v", f.Path, err)
		}
		if count := list.get("snapshot.numsnapshots"); count != "" && count != "0" {
			return invalid("%s has snapshots, according to %q; delete them in VMware, or export the guest as an OVF", s.Descriptor.Path, name)
		}
	}
	return nil
}
