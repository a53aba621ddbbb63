package check

import (
	"fmt"

	"virtlvm/internal/disk/chain"
	"virtlvm/internal/libvirt/domain"
)

func noteDeepChains(f *Facts, dom *domain.Domain) {
	for _, disk := range chain.Deep(dom) {
		if f.Load.DeepChains == nil {
			f.Load.DeepChains = GuestFindings{}
		}
		text := fmt.Sprintf("disk %s of guest %s has %d images, and libvirt 10.8 to 11.10 supports only %d",
			disk.Target, show(dom.Name), len(disk.Images()), chain.PortableDepth)
		f.Load.DeepChains[dom.Name] = append(f.Load.DeepChains[dom.Name], text)
	}
}

func checkChains(f *Facts) Result {
	var found findings
	found.warnAboutGuests("delete some of the snapshots that 'virtlvm snapshot list {guest}' shows, or flatten the disk", f.Load.DeepChains)
	return found.result("")
}
