package domain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
)

// hostPaths lists the simple places in a domain that name a host file or block device.
var hostPaths = []struct {
	device, elements, value string
	role                    model.Role
}{
	{"kernel", "os/kernel", "", model.RoleReadOnly},
	{"initrd", "os/initrd", "", model.RoleReadOnly},
	{"dtb", "os/dtb", "", model.RoleReadOnly},
	{"shim", "os/shim", "", model.RoleReadOnly},
	{"acpi", "os/acpi/table", "", model.RoleReadOnly},
	{"nvram-template", "os/*", "@template", model.RoleReadOnly},
	{"fw-cfg", "sysinfo/entry", "@file", model.RoleReadOnly},
	{"rom", "devices/*/rom", "@file", model.RoleReadOnly},
	{"rng", "devices/rng/backend", "", model.RoleReadOnly},
	{"pstore", "devices/pstore", "path", model.RoleWritable},
	{"hostdev", "devices/hostdev", "source/block", model.RoleWritable},
	{"filesystem", "devices/filesystem", "source@dev", model.RoleWritable},
	{"filesystem", "devices/filesystem", "source@file", model.RoleWritable},
	{"log", "devices/*/log", "@file", model.RoleWritable},
	{"log", "devices/rng/backend/log", "@file", model.RoleWritable},
	{"audio", "devices/audio", "@path", model.RoleWritable},
}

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
	for _, x := range dom.all("devices/memory") {
		// QEMU opens the file for writing even if the guest sees a read-only module.
		p.device(x.get("@model"), Source{Path: x.get("source/path")}, model.RoleWritable)
	}
	for _, x := range append(dom.all("devices/*"), dom.all("devices/rng/backend")...) {
		if listed("file dev pipe", x.get("@type")) {
			p.device("chardev", Source{Path: x.get("source@path")}, model.RoleWritable)
		}
	}
	for _, place := range hostPaths {
		for _, x := range dom.all(place.elements) {
			role := place.role
			if x.first("readonly") != nil {
				role = model.RoleReadOnly
			}
			p.device(place.device, Source{Path: x.get(place.value)}, role)
		}
	}
	p.qemuArgs(dom)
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
	p.addDevice(Disk{Device: kind, Source: s, Role: role, ChainEnd: true})
}

// addDevice assigns a target name and adds the device. It skips repetitions, such as the <console> that duplicates
// the first <serial>.
func (p *parser) addDevice(d Disk) {
	repeated := slices.ContainsFunc(p.out.Disks, func(o Disk) bool {
		return o.Device == d.Device && o.Role == d.Role && o.Source.Path == d.Source.Path && d.Source.Path != ""
	})
	if !repeated {
		d.Target = p.target(d.Device)
		p.add(d)
	}
}

// target returns an unused target name: "nvdimm", then "nvdimm-2" and so on.
func (p *parser) target(kind string) string {
	name := kind
	for n := 2; slices.ContainsFunc(p.out.Disks, func(d Disk) bool { return d.Target == name }); n++ {
		name = fmt.Sprintf("%s-%d", kind, n)
	}
	return name
}
