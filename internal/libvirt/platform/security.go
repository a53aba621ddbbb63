package platform

import (
	"fmt"
	"slices"

	"github.com/beevik/etree"
)

// Label is the model of a security label in a definition.
type Label struct {
	Model string `json:"model"`
	// Passive is set for a label with which libvirt relabels nothing.
	Passive bool `json:"passive,omitempty"`
}

// labelsOf returns the labels of a <domain> element that virSecurityManagerCheckAllLabel in libvirt examines.
func labelsOf(dom *etree.Element) (all []Label) {
	elements := dom.SelectElements("seclabel")
	for _, device := range []string{"disk", "serial", "parallel", "console", "channel"} {
		elements = append(elements, dom.FindElements("devices/"+device+"/source/seclabel")...)
	}
	for _, e := range elements {
		kind := e.SelectAttrValue("type", "")
		relabel := e.SelectAttrValue("relabel", "")
		isPassiveByDefault := kind == "none" || kind == "static"
		label := Label{Model: e.SelectAttrValue("model", "none"), Passive: relabel == "no" || (relabel == "" && isPassiveByDefault)}
		isEverywhere := label.Model == "none" || label.Model == "dac"
		if !isEverywhere && !slices.Contains(all, label) {
			all = append(all, label)
		}
	}
	return all
}

// Lacks returns what libvirt checks against the host itself, not its QEMU, and would refuse.
func (h Host) Lacks(n Needs) (problems []string) {
	const firstToIgnorePassive = 12_003_000
	for _, label := range n.Labels {
		isIgnored := label.Passive && (h.Libvirt == 0 || h.Libvirt >= firstToIgnorePassive)
		if !isIgnored && len(h.Security) > 0 && !slices.Contains(h.Security, label.Model) {
			problems = append(problems, fmt.Sprintf("libvirt does not use the security model %s of the guest's label; "+
				"set security_driver in qemu.conf, or remove the label with 'virsh edit'", label.Model))
		}
	}

	tolerance := h.FixedTSC * 250 / 1_000_000 // see qemuProcessStartValidateTSC
	isOutside := n.TSC < h.FixedTSC-tolerance || n.TSC > h.FixedTSC+tolerance
	if n.TSC != 0 && h.FixedTSC != 0 && isOutside {
		problems = append(problems, fmt.Sprintf("the guest's TSC runs at %d Hz, and the processors cannot scale theirs of %d Hz; "+
			"change the timer with 'virsh edit'", n.TSC, h.FixedTSC))
	}
	return slices.Compact(problems)
}
