// A switch between TUN devices. It reads commands as lines of JSON, and answers each with the number of packets that the
// rules have dropped or delayed since the command before. It exits at the end of its input.

package main

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// A link with a limited rate drops the packets that would queue for longer.
const queueTimeMax = 400 * time.Millisecond

// A command either creates the device for an address, or replaces the rules.
type command struct {
	Device  string
	Address netip.Addr
	Rules   []*rule
}

// The exported fields are those of PacketRule in peer-links.ts.
type rule struct {
	From, To      netip.Addr
	Port          uint16
	IsSynOnly     bool
	AboveBytes    int
	LossShare     float64
	BitsPerSecond int
	DelayMs       int

	busyUntil time.Time
	inFlight  chan delayedPacket
}

type delayedPacket struct {
	packet
	due    time.Time
	device *os.File
}

// An IPv4 packet.
type packet []byte

func (p packet) isTCP() bool      { return p[0]>>4 == 4 && p[9] == unix.IPPROTO_TCP }
func (p packet) from() netip.Addr { return netip.AddrFrom4([4]byte(p[12:])) }
func (p packet) to() netip.Addr   { return netip.AddrFrom4([4]byte(p[16:])) }
func (p packet) segment() []byte  { return p[p[0]&0xf*4:] }
func (p packet) port() uint16     { return binary.BigEndian.Uint16(p.segment()[2:]) }
func (p packet) isSyn() bool      { return p.segment()[13]&0x02 != 0 }

type packetSwitch struct {
	sync.Mutex
	devices  map[netip.Addr]*os.File
	rules    []*rule
	affected int
}

func runSwitch() {
	s := packetSwitch{devices: map[netip.Addr]*os.File{}}
	input := json.NewDecoder(os.Stdin)
	for input.More() {
		var c command
		check(input.Decode(&c))

		s.Lock()
		if c.Device != "" {
			s.attach(c.Device, c.Address)
		} else {
			s.replaceRules(c.Rules)
		}
		fmt.Println(s.affected)
		s.affected = 0
		s.Unlock()
	}
}

func (s *packetSwitch) attach(name string, address netip.Addr) {
	descriptor := must(unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK, 0))
	request := must(unix.NewIfreq(name))
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI | unix.IFF_TUN_EXCL)
	check(unix.IoctlIfreq(descriptor, unix.TUNSETIFF, request))
	device := os.NewFile(uintptr(descriptor), name)
	s.devices[address] = device

	go func() {
		buffer := make(packet, 1<<16)
		for {
			s.forward(buffer[:must(device.Read(buffer))])
		}
	}()
}

func (s *packetSwitch) replaceRules(rules []*rule) {
	for _, r := range s.rules {
		close(r.inFlight)
	}
	s.rules = rules
	for _, r := range rules {
		r.inFlight = make(chan delayedPacket, 1<<14)
		go r.deliver()
	}
}

func (s *packetSwitch) forward(p packet) {
	s.Lock()
	defer s.Unlock()

	device := s.devices[p.to()]
	if !p.isTCP() || device == nil {
		return
	}
	for _, r := range s.rules {
		if r.matches(p) && r.intercept(p, device) {
			s.affected++
			return
		}
	}
	device.Write(p)
}

func (r *rule) matches(p packet) bool {
	return (!r.From.IsValid() || r.From == p.from()) &&
		(!r.To.IsValid() || r.To == p.to()) &&
		(r.Port == 0 || r.Port == p.port()) &&
		(!r.IsSynOnly || p.isSyn()) &&
		len(p) > r.AboveBytes
}

// intercept returns true if it has dropped the packet, or will deliver a copy later.
func (r *rule) intercept(p packet, device *os.File) bool {
	if rand.Float64() < r.LossShare {
		return true
	}

	now := time.Now()
	delay := time.Duration(r.DelayMs) * time.Millisecond
	if r.BitsPerSecond > 0 {
		queueTime := max(0, r.busyUntil.Sub(now))
		if queueTime > queueTimeMax {
			return true
		}
		sendTime := time.Duration(8*len(p)) * time.Second / time.Duration(r.BitsPerSecond)
		r.busyUntil = now.Add(queueTime + sendTime)
		delay += queueTime + sendTime
	}
	if delay == 0 {
		return false
	}

	r.inFlight <- delayedPacket{append(packet{}, p...), now.Add(delay), device}
	return true
}

func (r *rule) deliver() {
	for p := range r.inFlight {
		time.Sleep(time.Until(p.due))
		p.device.Write(p.packet)
	}
}
