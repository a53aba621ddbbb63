// Package receiver is a minimal SMTP server for the tests of notifications.
package receiver

import (
	"crypto/tls"
	"encoding/base64"
	"net"
	"net/textproto"
	"strings"
)

// SMTP accepts mail.
type SMTP struct {
	TLS      *tls.Config // if set, STARTTLS is offered
	Password string      // if set, AUTH PLAIN is required; a refusal quotes the attempt
	Unknown  string      // a recipient that is refused
	Received func(message []byte)
}

// Serve answers connections until the listener is closed.
func (s SMTP) Serve(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		go s.session(conn)
	}
}

func (s SMTP) session(conn net.Conn) {
	defer conn.Close()
	text, reply, allowed := textproto.NewConn(conn), "220 ready", s.Password == ""
	for text.PrintfLine("%s", reply) == nil {
		line, err := text.ReadLine()
		if err != nil {
			return
		}
		switch verb, argument, _ := strings.Cut(line, " "); {
		case verb == "EHLO" && s.TLS != nil:
			reply = "250-hello\r\n250-STARTTLS\r\n250 AUTH PLAIN"
		case verb == "EHLO":
			reply = "250-hello\r\n250 AUTH PLAIN"
		case verb == "STARTTLS":
			_ = text.PrintfLine("220 go ahead")
			s.TLS, conn = nil, tls.Server(conn, s.TLS)
			text = textproto.NewConn(conn)
			if _, err := text.ReadLine(); err != nil { // the second EHLO
				return
			}
			reply = "250-hello\r\n250 AUTH PLAIN"
		case verb == "AUTH":
			login, _ := base64.StdEncoding.DecodeString(strings.TrimPrefix(argument, "PLAIN "))
			if allowed, reply = strings.HasSuffix(string(login), "\x00"+s.Password), "235 welcome"; !allowed {
				reply = "535 refused " + argument + " " + string(login)
			}
		case verb == "QUIT":
			reply = "221 bye"
		case !allowed:
			reply = "530 authentication required"
		case verb == "RCPT" && argument == "TO:<"+s.Unknown+">":
			reply = "550 user unknown"
		case verb == "DATA":
			_ = text.PrintfLine("354 go ahead")
			message, err := text.ReadDotBytes()
			if err != nil {
				return
			}
			s.Received(message)
			reply = "250 accepted"
		default:
			reply = "250 ok"
		}
	}
}
