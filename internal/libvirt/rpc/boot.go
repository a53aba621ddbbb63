package rpc

import (
	"cmp"
	"context"
	"time"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/libvirt/domain"
)

// Boot is the result of TryBoot.
type Boot struct {
	Agent   bool // the guest agent has connected
	Stopped bool // the guest has shut down, crashed or paused
	Screen  []byte
}

// TryBoot runs a transient guest until its agent connects, for at most a timeout. libvirt destroys the guest when the
// connection ends, so it cannot outlive this process.
func (v *Virt) TryBoot(ctx context.Context, xml string, timeout time.Duration) (Boot, error) {
	return call(ctx, v, "boot the backup", writeSockets, func(l *libvirt.Libvirt) (b Boot, _ error) {
		dom, err := l.DomainCreateXML(xml, libvirt.DomainStartAutodestroy)
		if err != nil {
			return b, err
		}
		for end := time.Now().Add(timeout); !b.Agent && time.Now().Before(end); {
			time.Sleep(2 * time.Second)
			doc, err := l.DomainGetXMLDesc(dom, 0)
			if NotRunning(err) {
				return Boot{Stopped: true}, nil
			} else if err != nil {
				return b, err
			}
			b.Agent = domain.HasAgent([]byte(doc))
		}
		state, _, err := l.DomainGetState(dom, 0)
		b.Stopped = state != int32(libvirt.DomainRunning)
		b.Screen, _ = capture(l, dom) //nolint:errcheck // the screenshot is optional
		destroyed := l.DomainDestroy(dom)
		return b, cmp.Or(err, destroyed)
	})
}
