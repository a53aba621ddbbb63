package platform

import (
	"fmt"
	"slices"
	"strings"

	"github.com/beevik/etree"
)

// optional is a kind of device of which a build of QEMU can lack some models.
type optional struct {
	name string // for messages, and in Virtual.Models
	// elements and attribute locate the models in a definition. only restricts them, if the capabilities do not list all.
	elements, attribute string
	only                []string
	// device and enum locate the supported ones in the domain capabilities.
	device, enum string
}

// optionals lists what qemu_validate.c in libvirt compares with the same facts as the domain capabilities show.
func optionals() []optional {
	return []optional{
		{"graphics type", "devices/graphics", "type", nil, "devices/graphics", "type"},
		{"video model", "devices/video/model", "type", nil, "devices/video", "modelType"},
		{"sound model", "devices/sound", "model", nil, "devices/sound", "model"},
		{"channel type", "devices/channel", "type", []string{"spicevmc"}, "devices/channel", "type"},
		{"redirected bus", "devices/redirdev", "bus", nil, "devices/redirdev", "bus"},
		{"random number backend", "devices/rng/backend", "model", nil, "devices/rng", "backendModel"},
		{"file system driver", "devices/filesystem/driver", "type", []string{"virtiofs"}, "devices/filesystem", "driverType"},
		{"TPM model", "devices/tpm", "model", nil, "devices/tpm", "model"},
		{"TPM version", "devices/tpm/backend[@type='emulator']", "version", nil, "devices/tpm", "backendVersion"},
		{"crypto backend", "devices/crypto/backend", "model", nil, "devices/crypto", "backendModel"},
		{"network backend", "devices/interface/backend", "type", []string{"passt"}, "devices/interface", "backendType"},
		{"panic model", "devices/panic", "model", nil, "devices/panic", "model"},
		{"memory source", "memoryBacking/source", "type", nil, "memoryBacking", "sourceType"},
		{"launch security", "launchSecurity", "type", nil, "features/launchSecurity", "sectype"},
	}
}

// modelsOf returns Virtual.Models for a <domain> element.
func modelsOf(dom *etree.Element) string {
	var models []string
	for _, kind := range optionals() {
		for _, e := range dom.FindElements(kind.elements) {
			model := e.SelectAttrValue(kind.attribute, "default")
			if model != "default" && (kind.only == nil || slices.Contains(kind.only, model)) {
				models = append(models, kind.name+"="+model)
			}
		}
	}
	slices.Sort(models)
	return strings.Join(slices.Compact(models), ",")
}

// checkModels fails if domain capabilities rule out some of Virtual.Models. What they do not mention is left to libvirt.
func (v Virtual) checkModels(domainCapabilities string) error {
	doc := etree.NewDocument()
	if err := doc.ReadFromString(domainCapabilities); err != nil {
		return err
	}
	var lacking []string
	for _, kind := range optionals() {
		for entry := range strings.SplitSeq(v.Models, ",") {
			model, isOfKind := strings.CutPrefix(entry, kind.name+"=")
			if isOfKind && kind.isRuledOut(model, doc.Root()) {
				lacking = append(lacking, kind.name+" "+model)
			}
		}
	}
	if len(lacking) == 0 {
		return nil
	}
	return fmt.Errorf("QEMU lacks the %s; install the package that provides it, or change the guest with 'virsh edit'",
		strings.Join(lacking, " and the "))
}

func (o optional) isRuledOut(model string, capabilities *etree.Element) bool {
	device := capabilities.FindElement(o.device)
	if device == nil {
		return false
	}
	if device.SelectAttrValue("supported", "") == "no" {
		return true
	}
	enum := device.FindElement("enum[@name='" + o.enum + "']")
	return enum != nil && !slices.ContainsFunc(enum.SelectElements("value"), func(e *etree.Element) bool { return e.Text() == model })
}
