package check

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"path"
	"slices"

	"virtlvm/internal/libvirt/domain"
)

func (s *Sources) gatherLibvirt(_ context.Context, f *Facts) {
	all, err := processes(s.Proc, "libvirtd", "virtqemud")
	for i := range all {
		all[i].Began = f.since(all[i].Start)
	}
	f.Libvirt = got(all, err)
	s.gatherHook(f)
	s.gatherAppArmor(f)
	s.gatherSELinux(f)
	f.Pools = got(s.pools())
	f.Running = got(s.Guests.Observe())
}

// Directories of libvirt storage pools: definitions, autostart links and runtime state.
const (
	poolsDefined = "etc/libvirt/storage"
	poolsAuto    = "etc/libvirt/storage/autostart"
	poolsRunning = "run/libvirt/storage"
)

func (s *Sources) pools() ([]Pool, error) {
	found := map[string]*Pool{}
	var failed error
	for _, dir := range []string{poolsDefined, poolsRunning} {
		entries, err := fs.ReadDir(s.Root, dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			failed = errors.Join(failed, err)
		}
		for _, e := range entries {
			file := dir + "/" + e.Name()
			if e.IsDir() || path.Ext(file) != ".xml" {
				continue
			}
			data, err := fs.ReadFile(s.Root, file)
			if errors.Is(err, fs.ErrNotExist) {
				continue
			}
			var name, vg string
			if err == nil {
				name, vg, err = domain.LogicalPool(data)
			}
			if err != nil {
				failed = errors.Join(failed, errors.New("the definition /"+file+" cannot be read: "+err.Error()))
				continue
			}
			if name == "" {
				continue
			}
			p := found[name]
			if p == nil {
				p = &Pool{Name: name}
				found[name] = p
			}
			p.VG = vg
			_, err = fs.Lstat(s.Root, poolsAuto+"/"+e.Name())
			p.Autostart = p.Autostart || err == nil
		}
	}
	var all []Pool
	for _, name := range slices.Sorted(maps.Keys(found)) {
		all = append(all, *found[name])
	}
	return all, failed
}
