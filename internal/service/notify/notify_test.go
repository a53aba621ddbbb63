package notify

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/http"
	"net/http/httptest"
	"net/mail"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/wait/waittest"
	"virtlvm/test/receiver"
)

const secret = "s3cr3t"

func hostileMessage() Message {
	at := time.Date(2027, 1, 2, 3, 4, 5, 0, time.UTC)
	a := api.Alarm{Key: "restart/x", Kind: "problem", Severity: api.SeverityCritical, Title: "guest é<!here>\r\nBcc: x@y\r\n.\r\n is down", Remedy: "start it"}
	return Message{Type: TypeEvents, Sender: "kvm-a", Time: at, Active: 1, Events: []Event{
		{ID: "1", Type: Restarted, Time: at, Guest: "vm1", Host: "kvm-b", Text: "kvm-b restarted vm1"},
		{ID: "2", Type: Raised, Time: at, Alarm: &a, Host: "kvm-a", Text: Describe(Raised, a)},
	}}
}

// certificates returns a server's configuration for the loopback address, and its CA.
func certificates(t *testing.T) (*tls.Config, string) {
	s := httptest.NewTLSServer(nil)
	t.Cleanup(s.Close)
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})
	return &tls.Config{Certificates: s.TLS.Certificates}, string(authority)
}

func listen(t *testing.T) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func mailTarget(l net.Listener, security, password, ca string) Target {
	m := &api.MailSettings{Server: l.Addr().String(), Security: security, From: "KVM <kvm@example.com>", To: []string{"a@example.com", "b@example.com"}}
	if password != "" {
		m.User, m.Password = "kvm", password
	}
	return Target{Name: "ops", Mail: m, CA: ca}
}

func TestMail(t *testing.T) {
	config, ca := certificates(t)
	for security, password := range map[string]string{"": secret, api.MailTLS: secret, api.MailPlain: ""} {
		received := make(chan []byte, 1)
		l, server := listen(t), receiver.SMTP{Password: password, Received: func(m []byte) { received <- m }}
		switch security {
		case "":
			server.TLS = config
		case api.MailTLS:
			l = tls.NewListener(l, config)
		}
		go server.Serve(l)
		require.NoError(t, Send(t.Context(), mailTarget(l, security, password, ca), hostileMessage()), security)

		m, err := mail.ReadMessage(bytes.NewReader(<-received))
		require.NoError(t, err)
		subject, err := new(mime.WordDecoder).DecodeHeader(m.Header.Get("Subject"))
		require.NoError(t, err)
		assert.Equal(t, "[virtlvm] CRITICAL: guest é<!here>  Bcc: x@y  .   is down (and 1 more)", subject)
		assert.Empty(t, m.Header.Get("Bcc"))
		assert.NotEmpty(t, m.Header.Get("Date"))
		assert.NotEmpty(t, m.Header.Get("Message-ID"))
		assert.Contains(t, m.Header.Get("Content-Type"), "text/plain")
		body, err := io.ReadAll(quotedprintable.NewReader(m.Body))
		require.NoError(t, err)
		assert.Equal(t, hostileMessage().Body(), string(body))
	}
}

func TestMailFailures(t *testing.T) {
	config, ca := certificates(t)
	secure, plain, silent := listen(t), listen(t), listen(t)
	go receiver.SMTP{TLS: config, Password: "other"}.Serve(secure)
	go receiver.SMTP{Password: secret}.Serve(plain)
	send := func(ctx context.Context, ca string, l net.Listener) error {
		return Send(ctx, mailTarget(l, "", secret, ca), Message{})
	}
	assert.ErrorContains(t, send(t.Context(), "", secure), "certificate")
	assert.ErrorContains(t, send(t.Context(), ca, plain), "does not support STARTTLS")
	err := send(t.Context(), ca, secure)
	require.ErrorContains(t, err, "refused PLAIN ***")
	assert.NotContains(t, err.Error(), secret)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	assert.ErrorContains(t, send(ctx, ca, silent), "no response in time")
	assert.ErrorContains(t, send(waittest.Overdue{Context: t.Context()}, ca, silent), "no response in time")
}

func webhookTarget(base string) Target {
	return Target{Name: "chat", Webhook: &api.WebhookSettings{URL: base + "/" + secret + "?t=" + secret, Headers: map[string]string{"Authorization": secret}}}
}

func TestWebhook(t *testing.T) {
	bodies := make(chan []byte, 1)
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		assert.Equal(t, secret, r.Header.Get("Authorization"))
		body, _ := io.ReadAll(r.Body)
		bodies <- body
	}))
	defer s.Close()
	require.NoError(t, Send(t.Context(), webhookTarget(s.URL), hostileMessage()))
	assert.JSONEq(t, `{
		"version": 1, "type": "events", "sender": "kvm-a", "time": "2027-01-02T03:04:05Z", "active": 1,
		"subject": "[virtlvm] CRITICAL: guest é<!here>  Bcc: x@y  .   is down (and 1 more)",
		"text": "2027-01-02 03:04:05 UTC kvm-b restarted vm1\n\n2027-01-02 03:04:05 UTC CRITICAL: guest é&lt;!here&gt;  Bcc: x@y  .   is down; start it\nKey: restart/x\n\nSent by kvm-a. Active alarms: 1; see 'virtlvm alarm list'.\n",
		"events": [
			{"id": "1", "type": "restarted", "time": "2027-01-02T03:04:05Z", "guest": "vm1", "host": "kvm-b", "text": "kvm-b restarted vm1"},
			{"id": "2", "type": "raised", "time": "2027-01-02T03:04:05Z", "host": "kvm-a", "text": "CRITICAL: guest é<!here>\r\nBcc: x@y\r\n.\r\n is down; start it",
			 "alarm": {"key": "restart/x", "kind": "problem", "severity": "critical", "title": "guest é<!here>\r\nBcc: x@y\r\n.\r\n is down", "remedy": "start it"}}
		]}`, string(<-bodies))
	require.NoError(t, Send(t.Context(), webhookTarget(s.URL), Message{Type: TypeHeartbeat}))
	assert.Contains(t, string(<-bodies), `"events":[]`)
}

func TestWebhookFailuresContainNoSecret(t *testing.T) {
	serve := func(start func(http.Handler) *httptest.Server, h http.HandlerFunc) string {
		s := start(h)
		t.Cleanup(s.Close)
		return s.URL
	}
	elsewhere := serve(httptest.NewServer, func(http.ResponseWriter, *http.Request) { t.Error("the redirect was followed") })
	for want, base := range map[string]string{
		"redirects with status 307": serve(httptest.NewServer, func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, elsewhere, http.StatusTemporaryRedirect)
		}),
		"status 403 Forbidden": serve(httptest.NewServer, func(w http.ResponseWriter, r *http.Request) { http.Error(w, r.URL.String(), http.StatusForbidden) }),
		"no valid response":    strings.Replace(elsewhere, "http:", "https:", 1),
		"not trusted":          serve(httptest.NewTLSServer, nil),
	} {
		err := Send(t.Context(), webhookTarget(base), Message{})
		require.ErrorContains(t, err, want)
		assert.NotRegexp(t, secret+"|127.0", err.Error())
	}
}

func TestCheck(t *testing.T) {
	const addresses = `"from":"a@x","to":["b@x"]`
	for settings, want := range map[string]string{
		`"mail":{"server":"mx.example.com.",` + addresses + `}`:                                "",
		`"mail":{"server":"[::1]:2525",` + addresses + `}`:                                     "",
		`"mail":{"server":"::1",` + addresses + `}`:                                            "",
		`"mail":{"server":"smtp://u:s3cr3t@mx",` + addresses + `}`:                             "HOST:PORT",
		`"mail":{"server":"mx:70000",` + addresses + `}`:                                       "HOST:PORT",
		`"mail":{` + addresses + `}`:                                                           "HOST:PORT",
		`"mail":{"server":"mx","security":"ssl",` + addresses + `}`:                            "use starttls, tls or none",
		`"mail":{"server":"mx","from":"a@x"}`:                                                  "recipient",
		`"mail":{"server":"mx","from":"a@x\nBcc: c@x","to":["b@x"]}`:                           "not a mail address",
		`"mail":{"server":"mx","user":"u",` + addresses + `}`:                                  "both a user and a password",
		`"mail":{"server":"mx","security":"none","user":"u","password":"p",` + addresses + `}`: "unencrypted",
		`"webhook":{"url":"example.com/s3cr3t"}`:                                               "not of the form",
		`"webhook":{"url":"https://x/%s3cr3t"}`:                                                "not of the form",
		`"webhook":{"url":"https://x","headers":{"A":"s3cr3t\n"}}`:                             "header is invalid",
		`"webhook":{"url":"https://x"},"heartbeat_seconds":5`:                                  "between 1 minute",
		`"webhook":{"url":"https://x"},"name":"https://x/s3cr3t"`:                              "invalid name",
		`"webhook":{"url":"https://x","format":"irc"}`:                                         "use one of discord, gotify",
		`"webhook":{"url":"https://x/bots3cr3t/sendMessage","format":"telegram"}`:              "chat_id=CHAT",
		`"webhook":{"url":"https://x/","format":"ntfy"}`:                                       "HOST/TOPIC",
		`"webhook":{"url":"https://x","proxy":"u:s3cr3t@proxy:3128"}`:                          "the proxy is not of the form",
		`"webhook":{"url":"https://x"},"ca":"s3cr3t"`:                                          "PEM form",
		`"heartbeat_seconds":60`:                                                               "either mail or webhook",
	} {
		target := Target{Name: "ops"}
		require.NoError(t, json.Unmarshal([]byte("{"+settings+"}"), &target))
		if err := Check(target); want == "" {
			assert.NoError(t, err, settings)
		} else if assert.ErrorContains(t, err, want, settings) {
			assert.NotContains(t, err.Error(), secret)
		}
	}
}

func TestRedact(t *testing.T) {
	for _, target := range []Target{webhookTarget("https://u:" + secret + "@example.com"), mailTarget(listen(t), "", secret, "")} {
		shown, err := json.Marshal(Redact(target))
		require.NoError(t, err)
		assert.NotContains(t, string(shown), secret)
		assert.Contains(t, string(shown), "example.com")
	}
}

func TestARefusedRecipientStopsNoOther(t *testing.T) {
	received, l := make(chan []byte, 1), listen(t)
	go receiver.SMTP{Unknown: "a@example.com", Received: func(m []byte) { received <- m }}.Serve(l)
	target := mailTarget(l, api.MailPlain, "", "")
	var refusal *Refusal
	require.ErrorAs(t, Send(t.Context(), target, hostileMessage()), &refusal)
	assert.Equal(t, []string{"a@example.com"}, refusal.Recipients)
	assert.ErrorContains(t, refusal, "recipient a@example.com: 550")
	assert.Contains(t, string(<-received), "restarted vm1")

	target.Mail.To = []string{"Left <a@example.com>"}
	err := Send(t.Context(), target, hostileMessage())
	require.ErrorContains(t, err, "550")
	assert.NotErrorAs(t, err, &refusal)
}

func TestProxyAndPrivateCA(t *testing.T) {
	_, ca := certificates(t)
	var delivered, tunnels atomic.Int32
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { delivered.Add(1) }))
	defer server.Close()
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Proxy-Authorization") != "Basic "+base64.StdEncoding.EncodeToString([]byte("u:"+secret)) {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		tunnels.Add(1)
		far, err := net.Dial("tcp", server.Listener.Addr().String())
		near, _, hijacked := http.NewResponseController(w).Hijack()
		if assert.NoError(t, errors.Join(err, hijacked)) {
			defer near.Close()
			_, _ = io.WriteString(near, "HTTP/1.1 200 OK\r\n\r\n")
			go func() { _, _ = io.Copy(far, near) }()
			_, _ = io.Copy(near, far)
		}
	}))
	defer proxy.Close()
	target := webhookTarget(server.URL)
	target.Webhook.Proxy = proxy.URL
	require.ErrorContains(t, Send(t.Context(), target, Message{}), "the proxy answered with status 407")
	target.Webhook.Proxy = strings.Replace(proxy.URL, "//", "//u:"+secret+"@", 1)
	require.ErrorContains(t, Send(t.Context(), target, Message{}), "not trusted")
	target.CA = ca
	require.NoError(t, Send(t.Context(), target, Message{}))
	assert.Equal(t, []int32{1, 2}, []int32{delivered.Load(), tunnels.Load()})
	assert.Equal(t, proxy.URL, Redact(target).Webhook.Proxy)

	target.CA += string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: []byte(secret)}))
	assert.ErrorContains(t, Check(target), "without a private key")
}
