package prereq

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// Collector gathers the needs of one guest on the source host.
type Collector struct {
	Host
	// Live is set if the guest is running, so that its writable images are changing.
	Live bool
	// VGs need no further check. The Collector adds each volume group that it lists.
	VGs []string
	// Copied are the paths of images that the migration itself brings to the destination.
	Copied []string
	Needs  []Need
	// Newer are the needs for CallNewer.
	Newer []Need
}

func (c *Collector) has(t Type, name string) bool {
	return slices.ContainsFunc(c.Needs, func(n Need) bool { return n.Type == t && n.Name == name })
}

func (c *Collector) add(n Need) {
	if n.Type.isNewer() {
		if !slices.ContainsFunc(c.Newer, func(other Need) bool { return other.Type == n.Type && other.Name == n.Name }) {
			c.Newer = append(c.Newer, n)
		}
		return
	}
	if n.Name != "" && !c.has(n.Type, n.Name) {
		c.Needs = append(c.Needs, n)
	}
}

// Storage adds the needs of a guest's disks, firmware and TPM. It fails if no other host could meet them.
func (c *Collector) Storage(ctx context.Context, guest *domain.Domain) error {
	for _, tpm := range guest.TPMs {
		switch {
		case tpm.Backend == "emulator":
			c.add(Need{Type: Program, Name: "swtpm", For: "the TPM"})
			c.secret(ctx, tpm.Secret, "the TPM")
		case !c.Live || tpm.Backend == "passthrough":
			return fmt.Errorf("the state of its %s TPM cannot leave this host; remove the device with 'virsh edit' if the guest does not depend on it", tpm.Backend)
		}
	}
	state := gueststate.Locations(guest, c.Resolver)
	initialised := slices.ContainsFunc(state, func(l gueststate.Location) bool {
		_, err := c.stat(l.Path)
		return l.Name == gueststate.NVRAM && err == nil
	})
	for _, disk := range guest.Disks {
		isState := slices.ContainsFunc(state, func(l gueststate.Location) bool { return l.Name == disk.Target })
		if disk.Device == "nvram-template" && initialised {
			continue
		}
		if err := c.disk(ctx, disk, isState); err != nil {
			return fmt.Errorf("%s: %w", describe(disk), err)
		}
	}
	return nil
}

func describe(disk domain.Disk) string {
	switch {
	case disk.Drive():
		return "disk " + disk.Target
	case disk.Device == "loader", disk.Device == "nvram-template":
		return "the firmware"
	}
	return "device " + disk.Target
}

func (c *Collector) disk(ctx context.Context, disk domain.Disk, isState bool) error {
	if len(disk.Unknown) > 0 && !c.Live {
		return fmt.Errorf("virtlvm does not recognise %s; remove it from the definition, or move the guest manually", strings.Join(disk.Unknown, ", "))
	}
	if disk.Source.Optional && (disk.Role == model.RoleReadOnly || c.absent(ctx, disk.Source)) {
		return nil
	}
	for _, image := range disk.Images() {
		if at, _ := c.Resolver.Locate(image.Source); !slices.Contains(c.Copied, at.Path) { //nolint:errcheck // an undefined pool is still needed
			c.add(Need{Type: Pool, Name: image.Source.Pool, For: describe(disk), Target: c.poolTarget(image.Source.Pool)})
		}
		for _, id := range encryptionSecrets(image.Source) {
			c.secret(ctx, id, describe(disk))
		}
	}
	if isState {
		return nil
	}
	chain, err := c.Sources(ctx, disk)
	for i, source := range chain {
		written := i == 0 && disk.Role != model.RoleReadOnly
		err = errors.Join(err, c.image(ctx, disk, source, written))
		if source.Data != nil {
			err = errors.Join(err, c.image(ctx, disk, *source.Data, written))
		}
	}
	return err
}

func encryptionSecrets(source domain.Source) (ids []string) {
	if source.Encryption == nil {
		return nil
	}
	for _, s := range source.Encryption.Secrets {
		ids = append(ids, cmp.Or(s.UUID, s.Usage))
	}
	return ids
}

// absent reports whether the guest already has to do without an image on this host.
func (c *Collector) absent(ctx context.Context, source domain.Source) bool {
	source, err := c.Resolver.Locate(source)
	if err != nil {
		return true
	}
	if ref, isLV, _ := c.Resolver.Resolve(source); isLV && ref.VG != "" { //nolint:errcheck // the path is checked instead
		_, err = c.Lookup(ctx, ref.String())
		return api.KindOf(err) == api.KindNotFound
	}
	_, err = c.stat(source.Path)
	return errors.Is(err, fs.ErrNotExist) && !c.hidden(source.Path)
}

func (c *Collector) image(ctx context.Context, disk domain.Disk, source domain.Source, written bool) error {
	ref, isLV, err := c.Resolver.Resolve(source)
	switch {
	case err != nil, source.Path == "", slices.Contains(c.Copied, source.Path), isLV && (ref.VG == "" || slices.Contains(c.VGs, ref.VG)):
		return err
	case isLV:
		v, err := c.Lookup(ctx, ref.String())
		if err == nil {
			c.VGs = append(c.VGs, v.VG)
			c.add(Need{Type: Volume, Name: v.Name(), For: describe(disk), VolumeID: v.ID.DMUUID()})
		}
		if api.KindOf(err) != api.KindOutOfScope {
			return err
		}
	}
	return c.file(disk, source.Path, written)
}

var errHidden = errors.New("virtlvmd cannot access temporary directories; move it elsewhere")

func (c *Collector) file(disk domain.Disk, path string, written bool) (err error) {
	n := Need{Type: Path, Name: path, For: describe(disk)}
	switch {
	case slices.Contains([]string{"log", "audio", "chardev"}, disk.Device), disk.Device == domain.DeviceQEMUArg && written && disk.Source.Format == "":
		if gueststate.Within(path, gueststate.LibvirtDir) {
			return nil
		}
		n.Name = filepath.Dir(path) // an output file, which QEMU creates
	case disk.Device == "cdrom" && gueststate.Within(path, "/dev"): // the host's optical drive
	case disk.Drive(), written && !c.Live: // live migration transfers the content of memory devices
		n.Type = Image
	}
	if c.hidden(path) {
		if c.Live || n.Type == Path {
			return nil
		}
		return fmt.Errorf("%s: %w", path, errHidden)
	}
	if n.Type == Image && !c.has(Image, path) {
		switch n.File, err = c.stat(path); {
		case errors.Is(err, fs.ErrNotExist) && !disk.Drive(): // QEMU creates it
			n.Type, n.Name = Path, filepath.Dir(path)
		case errors.Is(err, fs.ErrNotExist):
			n.Type = Path
		case err != nil:
			return fmt.Errorf("cannot access %s: %w", path, err)
		case written && c.Live:
			n.File.Modified = 0
		default:
			n.File.Sample, n.File.Partial = c.sample(path)
			if disk.Device == "cdrom" { // ISO images are often downloaded separately on each host
				n.File.Partial = false
			}
		}
	}
	c.add(n)
	return nil
}

// State adds the need to store the state captured from a location.
func (c *Collector) State(l gueststate.Location, item gueststate.Item) error {
	if c.hidden(l.Path) {
		return fmt.Errorf("%s state %s: %w", l.Name, l.Path, errHidden)
	}
	n := Need{Type: State, Name: l.Path, For: "the " + l.Name + " state", Owners: item.Owners}
	var err error
	switch n.File, err = c.stat(l.Path); {
	case err == nil:
		c.add(n)
	case !errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("cannot access %s: %w", l.Path, err)
	case !gueststate.Within(l.Path, gueststate.LibvirtDir):
		c.add(Need{Type: Path, Name: filepath.Dir(l.Path), For: n.For})
	}
	return nil
}

func (c *Collector) secret(ctx context.Context, id, device string) {
	if id == "" || c.has(Secret, id) {
		return
	}
	n := Need{Type: Secret, Name: id, For: device, Salt: rand.Text()}
	// Without a local value, the destination's secret only has to exist.
	value, err := c.Libvirt.FindSecret(ctx, id)
	tolerate.Log(ctx, "read a local secret for comparison", err)
	if value != nil {
		n.Proof = proof(n.Salt, value)
	}
	c.add(n)
}

func proof(salt string, value []byte) []byte {
	mac := hmac.New(sha256.New, []byte(salt))
	mac.Write(value)
	return mac.Sum(nil)
}
