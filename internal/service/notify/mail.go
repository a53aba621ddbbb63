package notify

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	netmail "net/mail"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/wneessen/go-mail"
	"github.com/wneessen/go-mail/smtp"

	"virtlvm/internal/api"
	"virtlvm/internal/base/fqdn"
	"virtlvm/internal/base/wait"
)

func checkMail(m api.MailSettings) error {
	if _, _, err := serverOf(m); err != nil {
		return err
	}
	switch {
	case len(m.To) == 0:
		return errors.New("specify at least one recipient")
	case (m.User == "") != (m.Password == ""):
		return errors.New("specify both a user and a password, or neither")
	case m.User != "" && m.Security == api.MailPlain:
		return errors.New("the password would be sent unencrypted; use the security starttls or tls")
	case printable(m.User) != m.User:
		return errors.New("the user name contains a control character")
	}
	for _, address := range append([]string{m.From}, m.To...) {
		if _, err := netmail.ParseAddress(address); err != nil {
			return fmt.Errorf("%q is not a mail address; use the form name@example.com", address)
		}
	}
	return nil
}

// serverOf applies the default ports of RFC 8314 and RFC 5321.
func serverOf(m api.MailSettings) (host string, port int, err error) {
	port, known := map[string]int{api.MailSTARTTLS: 587, api.MailTLS: 465, api.MailPlain: 25}[cmp.Or(m.Security, api.MailSTARTTLS)]
	if !known {
		return "", 0, fmt.Errorf("unknown security %q; use starttls, tls or none", m.Security)
	}
	host = strings.TrimSuffix(strings.TrimPrefix(m.Server, "["), "]")
	if name, number, err := net.SplitHostPort(m.Server); err == nil {
		host = name
		port, _ = strconv.Atoi(number) //nolint:errcheck // refused below
	}
	invalid := func(label string) bool { return api.CheckHostName(label) != nil }
	if port < 1 || port > 65535 || net.ParseIP(host) == nil && slices.ContainsFunc(strings.Split(strings.TrimSuffix(host, "."), "."), invalid) {
		return "", 0, errors.New("the mail server is not of the form HOST or HOST:PORT") // a URL could contain a password
	}
	return host, port, nil
}

// Refusal is the result of a mail that the server has accepted for only some of its recipients.
type Refusal struct {
	Recipients []string // the others
	text       string
}

func (r *Refusal) Error() string { return r.text }

func sendMail(ctx context.Context, settings api.MailSettings, config *tls.Config, m Message) error {
	refused, err := submit(ctx, settings, config, m)
	if err == nil {
		return nil
	}
	text := err.Error()
	if wait.Err(ctx) != nil {
		text = "no response in time"
	}
	if p := settings.Password; p != "" { // a server may quote what it refuses
		encode := func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }
		text = strings.NewReplacer(encode("\x00"+settings.User+"\x00"+p), "***", encode(p), "***", p, "***").Replace(text)
	}
	text = fmt.Sprintf("cannot send mail through %s: %.300s", settings.Server, printable(text))
	if len(refused) > 0 {
		return &Refusal{refused, text}
	}
	return errors.New(text)
}

// submit returns the recipients that were refused if any other has received the message.
func submit(ctx context.Context, settings api.MailSettings, config *tls.Config, m Message) (refused []string, _ error) {
	msg := mail.NewMsg(mail.WithNoDefaultUserAgent())
	msg.Subject(m.Subject())
	msg.SetGenHeader("Auto-Submitted", "auto-generated") // RFC 3834: no automatic replies
	msg.SetBodyString(mail.TypeTextPlain, m.Body())
	host, port, err := serverOf(settings)
	if err = errors.Join(err, msg.From(settings.From), msg.To(settings.To...)); err != nil {
		return nil, err
	}
	config.ServerName = host
	options := []mail.Option{mail.WithPort(port), mail.WithTimeout(timeout), mail.WithTLSConfig(config)}
	dial := new(net.Dialer).DialContext
	switch settings.Security {
	case api.MailTLS:
		dial, options = (&tls.Dialer{Config: config}).DialContext, append(options, mail.WithSSL())
	case api.MailPlain:
		options = append(options, mail.WithTLSPolicy(mail.NoTLS))
	default:
		options = append(options, mail.WithTLSPolicy(mail.TLSMandatory))
	}
	if settings.User != "" {
		options = append(options, mail.WithUsername(settings.User), mail.WithPassword(settings.Password),
			mail.WithOpportunisticSMTPAuth(mail.SMTPAuthPlain, mail.SMTPAuthLogin, mail.SMTPAuthSCRAMSHA256, mail.SMTPAuthCramMD5))
	}
	// The library applies the context only to the dial, and leaves the connection open if the handshake fails.
	conn, err := dial(ctx, "tcp", net.JoinHostPort(host, strconv.Itoa(port)))
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	options = append(options, mail.WithHELO(greeting(fqdn.Local(ctx), conn.LocalAddr())),
		mail.WithDialContextFunc(func(context.Context, string, string) (net.Conn, error) { return conn, nil }))
	client, err := mail.NewClient(host, options...)
	if err != nil {
		return nil, err
	}
	session, err := client.DialToSMTPClientWithContext(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = client.CloseWithSMTPClient(session) }() //nolint:errcheck // the outcome is known by then
	return transact(session, msg, settings.To)
}

// transact replaces the library's transaction, which sends nothing if one recipient is refused.
func transact(session *smtp.Client, msg *mail.Msg, to []string) (refused []string, why error) {
	from, err := msg.GetSender(false)
	if err != nil {
		return nil, err
	}
	if err := session.Mail(from); err != nil {
		return nil, err
	}
	for _, recipient := range to {
		address, err := netmail.ParseAddress(recipient)
		if err == nil {
			address.Name = ""
			err = session.Rcpt(address.String())
		}
		if err != nil {
			refused, why = append(refused, recipient), errors.Join(why, fmt.Errorf("recipient %s: %w", recipient, err))
		}
	}
	if len(refused) == len(to) {
		return nil, why
	}
	data, err := session.Data()
	if err != nil {
		return nil, err
	}
	if _, err := msg.WriteTo(data); err != nil {
		return nil, err
	}
	if err := data.Close(); err != nil {
		return nil, err
	}
	return refused, why
}

// greeting returns the argument of EHLO. A host without a qualified name gives its address (RFC 5321, 4.1.4), because many
// relays refuse a bare name.
func greeting(name string, local net.Addr) string {
	address, err := netip.ParseAddrPort(local.String())
	switch {
	case err != nil, strings.Contains(name, "."):
		return name
	case address.Addr().Is4():
		return "[" + address.Addr().String() + "]"
	}
	return "[IPv6:" + address.Addr().WithZone("").String() + "]"
}
