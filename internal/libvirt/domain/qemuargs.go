package domain

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
)

const qemuNamespace = "http://libvirt.org/schemas/domain/qemu/1.0"

// DeviceQEMUArg is the Device of storage in <qemu:commandline>. libvirt does not know its backing chain.
const DeviceQEMUArg = "qemu-arg"

// qemuOption is one option of QEMU's command line.
type qemuOption struct {
	flag   string            // without dashes
	values map[string]string // nested keys are joined with dots; the key of a positional value is ""
}

// qemuOptions parses the arguments in a domain's <qemu:commandline>.
func qemuOptions(dom *element) (options []qemuOption) {
	flag := ""
	for _, x := range dom.children {
		if x.Name.Space != qemuNamespace {
			continue
		}
		for _, arg := range x.all("arg") {
			value := arg.get("@value")
			if strings.HasPrefix(value, "-") {
				flag = strings.TrimLeft(value, "-")
				continue
			}
			if flag != "append" { // paths on the kernel command line belong to the guest
				options = append(options, parseOption(flag, value))
			}
			flag = ""
		}
	}
	return options
}

func parseOption(flag, text string) qemuOption {
	o := qemuOption{flag, map[string]string{}}
	if o.setJSON("", text) {
		return o
	}
	// A doubled comma is a literal one. XML cannot contain NUL.
	for i, field := range strings.Split(strings.ReplaceAll(text, ",,", "\x00"), ",") {
		key, value, assigned := strings.Cut(strings.ReplaceAll(field, "\x00", ","), "=")
		switch {
		case !assigned && i == 0 && listed("blockdev device", flag):
			o.values["driver"] = key
		case !assigned && i == 0:
			o.values[""] = key
		case !assigned:
			o.values[key] = "on"
		case !o.setJSON(key, value):
			o.values[key] = value
		}
	}
	return o
}

// setJSON stores a JSON object or a json: file name under a key. It reports whether text is one.
func (o qemuOption) setJSON(key, text string) bool {
	var object map[string]any
	text = strings.TrimPrefix(text, "json:")
	// QEMU's JSON parser also accepts single quotes.
	if json.Unmarshal([]byte(text), &object) != nil && json.Unmarshal([]byte(strings.ReplaceAll(text, "'", `"`)), &object) != nil {
		return false
	}
	o.set(key, object)
	return true
}

func (o qemuOption) set(key string, value any) {
	switch value := value.(type) {
	case map[string]any:
		for k, v := range value {
			o.set(strings.TrimPrefix(key+"."+k, "."), v)
		}
	case []any:
		for i, v := range value {
			o.set(fmt.Sprintf("%s.%d", key, i), v)
		}
	default:
		o.values[key] = fmt.Sprint(value)
	}
}

// path returns the host path stored under a key, or "".
func (o qemuOption) path(key string) string {
	path := o.values[key]
	if protocol, rest, ok := strings.Cut(path, ":"); ok && localDriver(protocol) {
		path = rest
	}
	name := key[strings.LastIndex(key, ".")+1:]
	if strings.HasPrefix(path, "/") && (name == "" || listed("file filename path mem-path logfile romfile", name)) {
		return path
	}
	return ""
}

// role assumes that QEMU writes a path unless the option rules it out.
func (o qemuOption) role(key string) model.Role {
	on := func(name string) bool { return listed("on yes true y", o.values[name]) }
	switch {
	case strings.Contains(key, "backing."):
		return model.RoleBacking
	case on("readonly"), on("read-only"), on("snapshot"), o.values["media"] == "cdrom", key == "romfile",
		listed("cdrom kernel initrd dtb shim bios fw_cfg acpitable smbios option-rom", o.flag):
		return model.RoleReadOnly
	}
	return model.RoleWritable
}

// format returns the declared format of the image under a key. A protocol node takes it from the node that refers to it.
func (o qemuOption) format(key string, all []qemuOption) string {
	if parent, ok := strings.CutSuffix(strings.TrimSuffix(key, ".filename"), "file"); ok {
		return cmp.Or(o.values[parent+"format"], o.values[parent+"driver"])
	}
	for _, parent := range all {
		if name := o.values["node-name"]; name != "" && parent.values["file"] == name {
			return parent.values["driver"]
		}
	}
	return ""
}

// qemuArgs adds the host paths in <qemu:commandline>.
func (p *parser) qemuArgs(dom *element) {
	options := qemuOptions(dom)
	for _, o := range options {
		for _, key := range slices.Sorted(maps.Keys(o.values)) {
			p.addDevice(Disk{Device: DeviceQEMUArg, Role: o.role(key), Source: Source{Path: o.path(key), Format: o.format(key, options)}})
		}
	}
}
