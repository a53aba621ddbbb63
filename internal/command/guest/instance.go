package guest

import (
	"cmp"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/shared/locate"
)

// instance is a guest on one host, as virsh on the executor addresses it.
type instance struct {
	Guest string `json:"guest"`
	UUID  string `json:"uuid,omitempty"`
	Host  string `json:"host,omitempty"`
}

func (i instance) query() lookup.Query { return locate.Query(i.Guest, i.UUID) }

func (i instance) virsh(verb string, options ...string) []string {
	return append([]string{"virsh", "-c", "qemu:///system", verb, "--domain", cmp.Or(i.UUID, i.Guest)}, options...)
}

// setAction returns the command that changes what libvirt does after an event, until the guest stops.
func (i instance) setAction(event, action string) []string {
	return i.virsh("set-lifecycle-action", "--type", event, "--action", action, "--live")
}

func unknownGuest(name string) error {
	return api.Errorf(api.KindNotFound,
		"guest %q is neither running nor defined on any host that answers; see %s", name, api.Advise("virtlvm list"))
}
