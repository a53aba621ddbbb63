package prereq

import (
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/beevik/etree"
)

// controllerSetting matches the list of qemu.conf that restricts libvirt to some cgroup controllers, and quotedName one of them.
var (
	controllerSetting = regexp.MustCompile(`(?m)^\s*cgroup_controllers\s*=\s*\[([^\]]*)\]`)
	quotedName        = regexp.MustCompile(`#.*|["'](\w+)["']`)
)

// controllerNeeds returns the controllers without which virDomainCgroupSetupCgroup in libvirt refuses the limits of a <domain> element.
func controllerNeeds(dom *etree.Element) (all []Need) {
	for _, limit := range []struct{ element, controller string }{
		{"cputune/shares", "cpu"},
		{"memtune/hard_limit", "memory"},
		{"memtune/soft_limit", "memory"},
		{"memtune/swap_hard_limit", "memory"},
		{"blkiotune/weight", "io"},
		{"blkiotune/device", "io"},
	} {
		if dom.FindElement(limit.element) != nil {
			all = append(all, Need{Type: Controller, Name: limit.controller, For: "its <" + strings.Split(limit.element, "/")[0] + ">"})
		}
	}
	return all
}

// controllers returns those that the kernel offers and qemu.conf allows. With cgroup v1, only qemu.conf can tell.
func (h Host) controllers() (names []string, isKnown bool) {
	text, err := os.ReadFile(h.Resolver.Root + "/sys/fs/cgroup/cgroup.controllers")
	offered := strings.Fields(string(text))
	setting := controllerSetting.FindStringSubmatch(readText(h.Resolver.Root + "/etc/libvirt/qemu.conf"))
	if setting == nil {
		return offered, err == nil
	}
	for _, match := range quotedName.FindAllStringSubmatch(setting[1], -1) {
		name := strings.TrimPrefix(match[1], "blk") // blkio
		if name != "" && (err != nil || slices.Contains(offered, name)) {
			names = append(names, name)
		}
	}
	return names, true
}

// checkController fails if libvirt would refuse a limit. Without any controller, it ignores all limits.
func (h Host) checkController(name string) error {
	if controllers, _ := h.controllers(); len(controllers) == 0 || slices.Contains(controllers, name) {
		return nil
	}
	return errors.New("the kernel or cgroup_controllers in qemu.conf has turned it off; turn it on, or remove the limit with 'virsh edit'")
}
