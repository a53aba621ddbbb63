package rpc

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/platform"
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
		xml, err := acceptable(l, xml)
		if err != nil {
			return b, err
		}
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

// trials serializes TryStart in this process, because its guests have the same name.
var trials sync.Mutex

// TryStart starts a paused guest without devices, and ends it. libvirt calls the hooks for it.
func (v *Virt) TryStart(ctx context.Context, hardware platform.Virtual) error {
	xml, err := hardware.Trial()
	if err != nil {
		return err
	}
	_, err = call(ctx, v.probing(), "start a trial guest", writeSockets, func(l *libvirt.Libvirt) (none struct{}, _ error) {
		trials.Lock()
		defer trials.Unlock()
		dom, err := l.DomainCreateXML(xml, libvirt.DomainStartPaused|libvirt.DomainStartAutodestroy)
		if err != nil {
			return none, err
		}
		return none, l.DomainDestroy(dom)
	})
	return err
}
