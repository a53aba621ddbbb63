package domainedit

import (
	"errors"

	"github.com/beevik/etree"

	"virtlvm/internal/libvirt/domain"
)

const managedPanic = "devices/panic/alias[@name='" + domain.PanicAlias + "']"

// setPanic adds or removes virtlvm's panic device. libvirt must keep a crashed guest, so that its screen can be saved.
func (e *Edit) setPanic(root *etree.Element) error {
	managed := root.FindElement(managedPanic)
	switch arch := attrAt(root, "os/type", "arch"); {
	case e.Panic == nil:
	case !*e.Panic && managed != nil:
		child(root, "devices").RemoveChild(managed.Parent())
		child(root, "on_crash").SetText("destroy")
	case !*e.Panic && root.FindElement("devices/panic") != nil:
		return errors.New("virtlvm has not added its panic device; remove that with 'virsh edit'")
	case !*e.Panic:
	case arch != "" && arch != "x86_64" && arch != "i686":
		return errors.New("it is not an x86 guest; add its panic device with 'virsh edit'")
	default:
		addPanic(root)
	}
	return nil
}

// addPanic adopts an ISA device that the guest has. It keeps a dump by libvirt, which has its own action afterwards.
func addPanic(root *etree.Element) {
	device := root.FindElement("devices/panic[@model='isa']")
	if device == nil {
		device = child(root, "devices").CreateElement("panic")
		device.CreateAttr("model", "isa")
	}
	child(device, "alias").CreateAttr("name", domain.PanicAlias)
	if action := child(root, "on_crash"); action.Text() != "coredump-destroy" && action.Text() != "coredump-restart" {
		action.SetText("preserve")
	}
}

func hasPanicDevice(root *etree.Element) bool { return root.FindElement("devices/panic") != nil }

// panicSetting describes the panic device, or returns "".
func panicSetting(root *etree.Element) string {
	switch {
	case root.FindElement(managedPanic) != nil:
		return "virtlvm's"
	case hasPanicDevice(root):
		return "its own"
	}
	return ""
}
