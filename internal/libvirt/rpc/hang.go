package rpc

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"github.com/digitalocean/go-libvirt"
)

// Screenshot returns the first screen of a guest, as PNG or PPM.
func (v *Virt) Screenshot(ctx context.Context, uuid string) (picture []byte, _ error) {
	screen := make(chan []byte, 1) // the call may outlive its timeout
	err := tell(ctx, v, "capture the screen of the guest", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		picture, err := capture(l, dom)
		screen <- picture
		return err
	})
	if err != nil {
		return nil, err
	}
	return <-screen, nil
}

func capture(l *libvirt.Libvirt, dom libvirt.Domain) ([]byte, error) {
	var screen bytes.Buffer
	_, err := l.DomainScreenshot(dom, &screen, 0, 0) // go-libvirt always fails, because it decodes the end of the stream as the reply
	if screen.Len() == 0 {
		return nil, cmp.Or(err, errors.New("the picture is empty"))
	}
	return screen.Bytes(), nil
}

// ResumePanicked lets a guest continue that libvirt has halted because of a panic. It leaves any other guest alone.
func (v *Virt) ResumePanicked(ctx context.Context, uuid string) error {
	return tell(ctx, v, "resume the guest", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		state, _, err := l.DomainGetState(dom, 0)
		if err != nil || libvirt.DomainState(state) != libvirt.DomainCrashed {
			return err
		}
		return l.DomainResume(dom)
	})
}

// PingAgent fails unless the guest's agent answers.
func (v *Virt) PingAgent(ctx context.Context, uuid string) error {
	return tell(ctx, v, "query the guest agent", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		_, _, err := l.DomainGetTime(dom, 0)
		return err
	})
}
