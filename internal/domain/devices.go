package domain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/model"
)

// devices reads everything in a <domain> element that refers to storage.
func (p *parser) devices(dom *element) error {
	p.firmware(dom.first("os"))
	for _, x := range dom.all("devices/disk") {
		if err := p.disk(x); err != nil {
			return err
		}
	}
	for _, x := range dom.all("devices/tpm/backend") {
		p.tpm(x)
	}
	return nil
}

// firmware reads the flash images and the variable store.
func (p *parser) firmware(os *element) {
	role := model.RoleReadOnly
	if os.get("loader@type") == "pflash" && os.get("loader@readonly") != "yes" {
		role = model.RoleWritable
	}
	// QEMU looks up a relative name in its own data directory.
	if path := os.get("loader"); strings.HasPrefix(path, "/") {
		p.device("loader", Source{Path: path, Format: os.get("loader@format")}, role)
	}
	nvram := p.source(os.first("nvram"), "source", os.get("nvram@format"))
	nvram.Path = cmp.Or(nvram.Path, os.get("nvram"))
	p.device("nvram", nvram, model.RoleWritable)
	p.device("varstore", Source{Path: os.get("varstore@path")}, model.RoleWritable)
}

func (p *parser) tpm(backend *element) {
	t := TPM{
		Backend: backend.get("@type"), Version: backend.get("@version"),
		SourceType: backend.get("source@type"), SourcePath: backend.get("source@path"),
		Secret: backend.get("encryption@secret"), Persistent: backend.get("@persistent_state") == "yes",
	}
	p.out.TPMs = append(p.out.TPMs, t)
	if t.Backend == "emulator" && t.SourceType == "file" {
		p.device("tpm", Source{Path: t.SourcePath}, model.RoleWritable)
	}
}

// device adds storage that is not a <disk> and has no backing chain.
func (p *parser) device(kind string, s Source, role model.Role) {
	p.add(Disk{Target: p.target(kind), Device: kind, Source: s, Role: role, ChainEnd: true})
}

// target returns an unused target name: "nvdimm", then "nvdimm-2" and so on.
func (p *parser) target(kind string) string {
	name := kind
	for n := 2; slices.ContainsFunc(p.out.Disks, func(d Disk) bool { return d.Target == name }); n++ {
		name = fmt.Sprintf("%s-%d", kind, n)
	}
	return name
}
