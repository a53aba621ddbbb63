package prereq

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
)

// Starter checks whether guests could start on this host, from their definitions alone. It checks a need that several
// guests share only once, so it must not be kept.
type Starter struct {
	Host
	// Offline omits the needs that only libvirt can check, so that an idle libvirt is not started.
	Offline     bool
	secrets     map[string]foundSecret
	checked     map[string]error
	definitions func() ([]*domain.Domain, error)
}

// Problems lists what this host lacks for a guest. It reads no image headers and activates nothing.
func (s *Starter) Problems(ctx context.Context, guest *domain.Domain, connections Connections) (problems []string) {
	c := &Collector{Host: s.Host}
	c.connect(connections)
	for _, tpm := range guest.TPMs {
		if tpm.Backend == "emulator" {
			c.add(Need{Type: Program, Name: "swtpm", For: "the TPM"})
			c.add(Need{Type: Secret, Name: tpm.Secret, For: "the TPM"})
		}
	}
	for _, disk := range guest.Disks {
		if !mustExist(disk) {
			continue
		}
		for _, image := range disk.Images() {
			c.source(image.Source, describe(disk))
		}
	}
	for _, n := range slices.Concat(c.Needs, c.Newer) {
		if err := s.once(ctx, n); err != nil {
			problems = append(problems, n.problem(err))
		}
	}
	return problems
}

// mustExist reports whether a start needs the images of a device. QEMU or libvirt may create or find those of the others.
func mustExist(disk domain.Disk) bool {
	isBootFile := slices.Contains([]string{"loader", "kernel", "initrd", "dtb", "shim", "acpi", "fw-cfg"}, disk.Device)
	return !disk.Source.Optional && (disk.Drive() || isBootFile)
}

// source adds the needs of one image, without identifying it.
func (c *Collector) source(source domain.Source, device string) {
	c.add(Need{Type: Pool, Name: source.Pool, For: device})
	for _, id := range encryptionSecrets(source) {
		c.add(Need{Type: Secret, Name: id, For: device})
	}
	switch ref, isLV, _ := c.Resolver.Resolve(source); { //nolint:errcheck // the check of the path reports an error
	case isLV && ref.VG != "":
		c.add(Need{Type: Volume, Name: ref.String(), For: device})
	case !isLV && !c.hidden(source.Path):
		c.add(Need{Type: Path, Name: source.Path, For: device})
	}
}

func (s *Starter) once(ctx context.Context, n Need) error {
	asksLibvirt := slices.Contains([]Type{Network, Pool, Secret, Filter}, n.Type) || len(n.VLANs) > 0
	if s.Offline && asksLibvirt {
		return nil
	}
	if n.Type == Secret {
		return s.remember(Secret, n.Name, func() error { return s.checkSecret(n, s.findSecret(ctx, n.Name)) })
	}
	if n.Type != Volume {
		return s.remember(n.Type, fmt.Sprint(n.Name, n.VLANs, n.PortGroup), func() error { return s.check(ctx, "", n) })
	}
	switch _, err := s.Lookup(ctx, n.Name); {
	case api.KindOf(err) == api.KindOutOfScope:
		return s.checkFile(Need{Type: Path, Name: "/dev/" + n.Name})
	case err != nil:
		return err
	}
	vg, _, _ := strings.Cut(n.Name, "/")
	return s.remember(Volume, vg, func() error { return s.checkLockspace(ctx, vg) })
}

func (s *Starter) remember(t Type, name string, check func() error) error {
	if s.checked == nil {
		s.checked = map[string]error{}
	}
	key := string(t) + " " + name
	if _, known := s.checked[key]; !known {
		s.checked[key] = check()
	}
	return s.checked[key]
}
