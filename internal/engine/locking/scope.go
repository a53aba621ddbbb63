package locking

import (
	"slices"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/san/lvm"
)

// Scope determines which VGs are managed, and by which lock type.
type Scope struct {
	ScopeDeps

	mu        sync.Mutex
	vgs       []lvm.VG
	lockTypes map[string]string // as LVM last reported them
}

// ScopeDeps lists the dependencies of Scope.
type ScopeDeps struct {
	*env.Env
}

// NewScope returns an initialized Scope.
func NewScope(d ScopeDeps) *Scope {
	return &Scope{ScopeDeps: d, lockTypes: map[string]string{}}
}

// VGs returns the VGs of the last full pass, or nil before the first one.
func (sc *Scope) VGs() []lvm.VG {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	return sc.vgs
}

// SetVGs records the VGs that LVM has listed.
func (sc *Scope) SetVGs(vgs []lvm.VG) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	sc.vgs = append([]lvm.VG{}, vgs...)
	for _, vg := range vgs {
		sc.lockTypes[vg.Name] = vg.LockType
	}
}

// SetVolumeCount updates the number of volumes in a VG between full passes.
func (sc *Scope) SetVolumeCount(vg string, n int) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	if i := slices.IndexFunc(sc.vgs, func(g lvm.VG) bool { return g.Name == vg && g.Volumes != n }); i >= 0 {
		sc.vgs = slices.Clone(sc.vgs) // callers of VGs read the old slice without the mutex
		sc.vgs[i].Volumes = n
	}
}

// SetLockType records the lock type that LVM has reported for a VG.
func (sc *Scope) SetLockType(vg, lockType string) {
	if lockType == "" {
		return
	}
	sc.mu.Lock()
	defer sc.mu.Unlock()
	sc.lockTypes[vg] = lockType
}

// Manages reports whether a VG with a lock type is managed. One without lvmlockd must be opted in, and an unsupported
// lock manager is an error.
func (sc *Scope) Manages(vg, lockType string) (bool, error) {
	if !sc.Settings().Scope(vg) {
		return false, nil
	}
	switch lockType {
	case model.LockSanlock, model.LockDLM:
		return true, nil
	case "none":
		return len(sc.Settings().Claims[vg]) > 0, nil
	case "": // gone since it was listed
		return false, nil
	}
	return false, api.Errorf(api.KindUnsupported,
		"volume group %s uses lock type %s, which virtlvm does not support yet; add it to [scope] exclude in virtlvm.toml to start guests on it unprotected", vg, lockType)
}

// IsManaged is Manages with the lock type that LVM last reported.
func (sc *Scope) IsManaged(name string) bool {
	ours, err := sc.Manages(name, sc.lockType(name))
	return ours && err == nil
}

func (sc *Scope) lockType(vg string) string {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	return sc.lockTypes[vg]
}

// KnownLocal reports whether LVM last listed a VG without a lock manager, and claims are not configured for it.
func (sc *Scope) KnownLocal(vg string) bool {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	return sc.lockTypes[vg] == "none" && len(sc.Settings().Claims[vg]) == 0
}

// claimed reports whether a VG uses claims. A lock type reported by LVM overrides the configuration.
func (sc *Scope) claimed(vg string) bool {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	return len(sc.Settings().Claims[vg]) > 0 && unlocked(sc.lockTypes[vg])
}

// Members returns the members of a VG that uses claims, and nil for any other VG.
func (sc *Scope) Members(vg string) []string {
	if !sc.claimed(vg) {
		return nil
	}
	return sc.Settings().Claims[vg]
}

// unlocked reports whether a lock type is none or not known yet.
func unlocked(lockType string) bool { return lockType == "" || lockType == "none" }

// CheckMutable refuses metadata changes in a VG without lvmlockd.
func (sc *Scope) CheckMutable(vg string) error {
	if !sc.claimed(vg) {
		return nil
	}
	return api.Errorf(api.KindUnsupported, "volume group %s does not use lvmlockd, so virtlvm cannot create, resize, "+
		"tag or remove its volumes: two hosts could modify the metadata concurrently; "+
		"to convert the volume group, deactivate its volumes on all hosts and run %s (prerequisites: "+
		"/usr/share/doc/virtlvm/how-to/set-up-hosts.md)", vg, api.Advise("vgchange --lock-type sanlock %s", vg))
}

// KnownVGs returns the managed VGs with a lockspace, as of the last full pass.
func (sc *Scope) KnownVGs() []string {
	known := sc.VGs()
	var all []string
	for _, vg := range known {
		if ours, err := sc.Manages(vg.Name, vg.LockType); ours && err == nil && !sc.claimed(vg.Name) {
			all = append(all, vg.Name)
		}
	}
	return all
}
