package prereq

import (
	"context"
	"crypto/hmac"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// Check reports which needs this host does not meet. It changes nothing.
func (h Host) Check(ctx context.Context, q Query) (a Answer) {
	for _, n := range q.Needs {
		switch err := h.check(ctx, q.UUID, n); {
		case errors.Is(err, errShared):
			a.Shared = append(a.Shared, n.Name)
		case err != nil:
			a.Problems = append(a.Problems, n.problem(err))
		}
	}
	return a
}

func (n Need) problem(err error) string {
	return fmt.Sprintf("%s needs %s %s: %v", n.For, n.Type, n.Name, err)
}

var errShared = errors.New("both hosts see the same file")

func (h Host) check(ctx context.Context, uuid string, n Need) error {
	switch n.Type {
	case Volume:
		return h.checkVolume(ctx, n)
	case Image, Path:
		return h.checkFile(n)
	case State:
		return h.checkState(uuid, n)
	case Secret:
		value, err := h.Libvirt.FindSecret(ctx, n.Name)
		return h.checkSecret(n, foundSecret{value, err})
	case Filter:
		return h.checkFilter(ctx, n.Name)
	case CPUs:
		return h.checkCPUs(n.Name)
	case Nodes:
		return h.checkSet(n.Name, "/sys/devices/system/node/online")
	case HugePages:
		return h.checkHugePages(n.Name)
	case Controller:
		return h.checkController(n.Name)
	case Address:
		return h.checkAddress(n.Name)
	case Pool:
		return h.checkPool(ctx, n)
	case Network:
		return h.checkNetwork(ctx, n)
	case Interface:
		if err := h.checkIn(n.Name, "it does not exist; create it", "/sys/class/net"); err != nil {
			return err
		}
		return h.checkVLANs(ctx, n.Name, n.VLANs)
	case Program:
		return h.checkIn(n.Name, "it is not installed; install it", "/usr/bin", "/usr/sbin", "/usr/local/bin", "/usr/local/sbin")
	}
	return errors.New("this version of virtlvm cannot check it; upgrade virtlvm")
}

func (h Host) checkPool(ctx context.Context, n Need) error {
	if here := h.poolTarget(n.Name); here != "" && n.Target != "" && here != n.Target {
		return fmt.Errorf("it does not refer to %s; correct it with 'virsh pool-edit'", n.Target)
	}
	if vg := h.Resolver.PoolVG(n.Name); vg != "" {
		if started, err := h.LockspaceStarted(ctx, vg); err == nil && started {
			return nil // the hook activates a pool on a managed VG
		}
	}
	return checkActive(ctx, h.Libvirt.ActivePools, n.Name, "pool")
}

func (h Host) checkVolume(ctx context.Context, n Need) error {
	v, err := h.Lookup(ctx, n.Name)
	switch {
	case err != nil:
		return fmt.Errorf("%w; make the volume group available", err)
	case v.ID.DMUUID() != n.VolumeID:
		return errors.New("a different volume has that name; move the disk to a volume group that both hosts share")
	}
	return h.checkLockspace(ctx, v.VG)
}

func (h Host) checkLockspace(ctx context.Context, vg string) error {
	started, err := h.LockspaceStarted(ctx, vg)
	if err == nil && !started {
		return fmt.Errorf("its lockspace is not started; run %s", api.AdviseOn(h.HostName, "vgchange --lockstart %s", vg))
	}
	return err
}

// visible is stat with a timeout for a file system that does not respond, which the resolver provides.
func (h Host) visible(path string) (File, error) {
	if _, _, err := h.Resolver.Resolve(domain.Source{Path: path}); err != nil {
		return File{}, err
	}
	return h.stat(path)
}

func (h Host) checkFile(n Need) error {
	const remedy = "put it on storage that both hosts share, or copy it with 'rsync -a'"
	here, err := h.visible(n.Name)
	switch {
	case err != nil && n.Type == Path:
		return fmt.Errorf("%w; install or create it", err)
	case err != nil:
		return fmt.Errorf("%w; %s", err, remedy)
	case n.Type == Path, n.File.same(here):
		return nil
	case n.File.Sample == "":
		return errors.New("a different file has that name; put it on storage that both hosts share")
	}
	if here.Sample, _ = h.sample(n.Name); !n.File.copied(here) {
		return errors.New("a different file has that name; " + remedy)
	}
	return nil
}

func (h Host) checkState(uuid string, n Need) error {
	switch here, err := h.visible(n.Name); {
	case err == nil && n.File.same(here):
		return errShared
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	case h.hidden(n.Name):
		return errHidden
	}
	guests, err := h.Definitions()
	if err != nil {
		return err
	}
	if other := gueststate.OtherUser(n.Name, uuid, guests, h.Resolver); other != "" {
		return fmt.Errorf("guest %s uses that path; give one of the guests another path", other)
	}
	for _, o := range n.Owners {
		if _, err := o.Lookup(); err != nil {
			return fmt.Errorf("%w; create the account, or change the owner of the state", err)
		}
	}
	for dir := filepath.Dir(n.Name); ; dir = filepath.Dir(dir) {
		switch err := unix.Access(h.Resolver.Root+dir, unix.W_OK); {
		case err == nil:
			return nil
		case !errors.Is(err, fs.ErrNotExist), dir == filepath.Dir(dir):
			return fmt.Errorf("cannot write to %s: %w; add it to ReadWritePaths= with 'systemctl edit virtlvmd'", dir, err)
		}
	}
}

func (h Host) checkSecret(n Need, found foundSecret) error {
	value := found.value
	err := found.err
	// libvirt does not reveal whether a private secret has a value, but stores it next to UUID.xml.
	files, _ := filepath.Glob(h.Resolver.Root + "/etc/libvirt/secrets/" + strings.ToLower(filepath.Base(n.Name)) + ".*")
	switch {
	case api.KindOf(err) == api.KindNotFound, err == nil && value == nil && len(files) == 1:
		return errors.New("it is undefined or has no value; run 'virsh secret-define' and 'virsh secret-set-value'")
	case value != nil && n.Proof != nil && !hmac.Equal(n.Proof, proof(n.Salt, value)):
		return errors.New("it has a different value; correct it with 'virsh secret-set-value'")
	}
	return err
}

func checkActive(ctx context.Context, list func(context.Context) ([]string, error), name, prefix string) error {
	active, err := list(ctx)
	if err == nil && !slices.Contains(active, name) {
		return fmt.Errorf("it is undefined or inactive; see %s and %s",
			api.Advise("virsh %s-define", prefix), api.Advise("virsh %s-start", prefix))
	}
	return err
}

// checkIn returns the problem unless one of the directories contains the name.
func (h Host) checkIn(name, problem string, dirs ...string) error {
	for _, dir := range dirs {
		if unix.Access(filepath.Join(h.Resolver.Root, dir, name), unix.F_OK) == nil {
			return nil
		}
	}
	return errors.New(problem)
}
