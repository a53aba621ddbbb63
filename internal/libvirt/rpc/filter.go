package rpc

import (
	"context"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/api"
)

// Filter returns the XML of a network filter. The error is api.KindNotFound if it is undefined.
func (v *Virt) Filter(ctx context.Context, name string) (string, error) {
	return call(ctx, v, "read network filter "+name, readSockets, func(l *libvirt.Libvirt) (string, error) {
		filter, err := l.NwfilterLookupByName(name)
		if hasCode(err, libvirt.ErrNoNwfilter) {
			return "", api.NewError(api.KindNotFound, "network filter "+name+" is undefined")
		}
		if err != nil {
			return "", err
		}
		return l.NwfilterGetXMLDesc(filter, 0)
	})
}
