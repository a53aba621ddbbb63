package domain

import "slices"

// Link is what a network interface is connected to.
type Link struct {
	// Name is that of a virtual network if Network is set, and otherwise of a bridge or another interface of the host.
	Name    string `json:"name"`
	Network bool   `json:"network,omitempty"`
}

// String is the same on all hosts.
func (l Link) String() string {
	if l.Network {
		return "network " + l.Name
	}
	return l.Name
}

func linksOf(dom *element) (all []Link) {
	for _, e := range dom.all("devices/interface") {
		l := Link{Name: e.get("source@network"), Network: true}
		if l.Name == "" {
			l = Link{Name: map[string]string{"bridge": e.get("source@bridge"), "direct": e.get("source@dev")}[e.get("@type")]}
		}
		if l.Name != "" && !slices.Contains(all, l) {
			all = append(all, l)
		}
	}
	return all
}
