package domainedit

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/beevik/etree"

	"virtlvm/internal/libvirt/domain"
)

// setIdentity replaces the unique values of a guest, or removes them if libvirt generates a replacement.
func (g Guest) setIdentity(root *etree.Element, old *domain.Domain) {
	root.RemoveAttr("id")
	for path, text := range map[string]string{"name": g.Name, "uuid": g.UUID, "genid": "", "sysinfo/system/entry[@name='uuid']": g.UUID} {
		for _, e := range root.FindElements(path) {
			e.SetText(text)
		}
	}
	for _, e := range root.FindElements("sysinfo/*/entry[@name='serial']") {
		e.SetText(strings.ReplaceAll(e.Text(), old.UUID, g.UUID))
	}
	remove(root, "metadata/*[namespace-uri()='"+domain.StampNamespace+"']")
	remove(root, "hwuuid", "metadata/*[namespace-uri()='"+domain.GrantNamespace+"']",
		"devices/tpm/backend/source", "devices/pstore/path", "devices/interface/target")
	for path, attr := range map[string]string{"mac": "address", "filterref/parameter[@name='MAC']": "value"} {
		for _, e := range root.FindElements("devices/interface/" + path) {
			e.CreateAttr(attr, g.mac(e.SelectAttrValue(attr, "")))
		}
	}
	for _, e := range root.FindElements("devices/interface/virtualport/parameters") {
		e.RemoveAttr("interfaceid")
		e.RemoveAttr("instanceid")
	}
	for _, e := range root.FindElements("devices/vsock/cid") {
		e.RemoveAttr("address")
		e.CreateAttr("auto", "yes")
	}
	for _, e := range root.FindElements("devices/graphics") {
		if port, tls := e.RemoveAttr("port"), e.RemoveAttr("tlsPort"); port != nil || tls != nil {
			e.CreateAttr("autoport", "yes")
		}
		if e.SelectAttr("websocket") != nil {
			e.CreateAttr("websocket", "-1")
		}
	}
}

// NumberedMAC returns an address for the interface with an index of a new guest.
func NumberedMAC(uuid string, index int) string { return Guest{UUID: uuid}.mac(fmt.Sprint(index)) }

// mac returns a new address with QEMU's prefix. Equal addresses remain equal, as a failover pair requires.
func (g Guest) mac(old string) string {
	sum := sha256.Sum256([]byte(g.UUID + strings.ToLower(old)))
	return fmt.Sprintf("52:54:00:%02x:%02x:%02x", sum[0], sum[1], sum[2])
}

func remove(parent *etree.Element, paths ...string) {
	for _, path := range paths {
		for _, e := range parent.FindElements(path) {
			e.Parent().RemoveChild(e)
		}
	}
}
