// Package notify validates notification targets, and delivers messages to them by mail or webhook. It keeps no state.
// No error contains a password, a header value or any part of a webhook's URL.
package notify

import (
	"cmp"
	"context"
	"errors"
	"time"

	"virtlvm/internal/api"
)

const (
	// timeout bounds one delivery.
	timeout = 20 * time.Second

	minHeartbeat = 60              // seconds
	maxHeartbeat = 366 * 24 * 3600 // seconds
)

// Target is a destination of messages, including its secrets.
type Target = api.NotifySetRequest

// Check returns an error of kind bad_request if a target is invalid.
func Check(t Target) error {
	if api.CheckHostName(t.Name) != nil {
		return api.NewError(api.KindBadRequest, "invalid name of a notification target; use at most 63 letters, digits, dots, hyphens and underscores, starting with a letter or digit")
	}
	var err error
	switch {
	case (t.Mail == nil) == (t.Webhook == nil):
		err = errors.New("specify either mail or webhook settings")
	case t.HeartbeatSeconds != 0 && (t.HeartbeatSeconds < minHeartbeat || t.HeartbeatSeconds > maxHeartbeat):
		err = errors.New("the heartbeat interval must be between 1 minute and 366 days")
	case t.CA != "" && !onlyCertificates(t.CA):
		err = errors.New("the CA must consist of certificates in PEM form, of at most 64 KiB and without a private key")
	case t.Mail != nil:
		err = checkMail(*t.Mail)
	default:
		err = checkWebhook(*t.Webhook)
	}
	if err != nil {
		return api.Errorf(api.KindBadRequest, "cannot set the notification target %s: %v", t.Name, err)
	}
	return nil
}

// Redact describes a target without its secrets.
func Redact(t Target) api.NotifyTarget {
	shown := api.NotifyTarget{Name: t.Name, HeartbeatSeconds: t.HeartbeatSeconds, CA: t.CA}
	if t.Mail != nil {
		m := *t.Mail
		m.Password, m.Security = "", cmp.Or(m.Security, api.MailSTARTTLS)
		shown.Type, shown.Mail = api.NotifyMail, &m
	} else if t.Webhook != nil {
		shown.Type, shown.Webhook = api.NotifyWebhook, redactWebhook(*t.Webhook)
	}
	return shown
}

// Extended reports whether a target has settings that release 0.2.0 would ignore.
func Extended(t Target) bool {
	w := cmp.Or(t.Webhook, &api.WebhookSettings{})
	return t.CA != "" || w.Proxy != "" || cmp.Or(w.Format, api.FormatPlain) != api.FormatPlain
}

// Send makes one attempt to deliver a message. A *Refusal means that some recipients have received it.
func Send(ctx context.Context, t Target, m Message) error {
	if err := Check(t); err != nil { // it may come from another host or an edited file
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if t.Mail != nil {
		return sendMail(ctx, *t.Mail, trusting(t.CA), m)
	}
	return post(ctx, *t.Webhook, trusting(t.CA), m)
}
