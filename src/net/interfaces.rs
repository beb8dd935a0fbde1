//! The addresses of this machine's network interfaces, and their changes, from the kernel's routing socket
//! (`rtnetlink(7)`). Nothing is polled. `getifaddrs` would not tell temporary addresses from lasting ones.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::OwnedFd;

use picored_core::config::{AddressSource, Reach};
use picored_core::types::address::{Family, InterfaceAddress, Lifetime};
use rustix::net::netlink::SocketAddrNetlink;
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netdevice};
use tokio::net::UdpSocket;

/// A machine with more addresses has the rest ignored.
const MAX_ADDRESSES: usize = 4096;
/// Any port will do to ask for a route.
const DISCARD_PORT: u16 = 9;
/// The kernel fills no more than this at a time.
const BUFFER_LEN: usize = 32 << 10;
/// The sizes of `nlmsghdr`, `ifaddrmsg` and `rtattr`.
const HEADER_LEN: usize = 16;
const ADDRESS_HEADER_LEN: usize = 8;
const ATTRIBUTE_HEADER_LEN: usize = 4;
// From `linux/netlink.h`, `linux/rtnetlink.h` and `linux/if_addr.h`.
const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;
const RTM_NEWADDR: u16 = 20;
const RTM_GETADDR: u16 = 22;
const NLM_F_REQUEST_DUMP: u16 = 0x301;
const NLM_F_DUMP_INTR: u16 = 0x10;
const RTMGRP_IPV4_IFADDR: u32 = 0x10;
const RTMGRP_IPV6_IFADDR: u32 = 0x100;
const IFA_ADDRESS: u16 = 1;
const IFA_LOCAL: u16 = 2;
/// For IPv4 this bit marks a secondary address.
const IFA_F_TEMPORARY: u8 = 0x01;
const IFA_F_DADFAILED: u8 = 0x08;
const IFA_F_DEPRECATED: u8 = 0x20;
const IFA_F_TENTATIVE: u8 = 0x40;
const IFA_F_PERMANENT: u8 = 0x80;

fn open(groups: u32, flags: SocketFlags) -> io::Result<OwnedFd> {
    let socket = rustix::net::socket_with(AddressFamily::NETLINK, SocketType::RAW, flags | SocketFlags::CLOEXEC, None)?;
    rustix::net::bind(&socket, &SocketAddrNetlink::new(0, groups))?;
    Ok(socket)
}

/// Whether this machine has an interface with this name.
pub(crate) fn exists(name: &str) -> bool {
    open(0, SocketFlags::empty()).is_ok_and(|socket| netdevice::name_to_index(&socket, name).is_ok())
}

/// Whether this machine has `address`: it is a valid source for a route to itself. A bind alone would not tell, because
/// load balancers often allow binding to any address.
pub(crate) fn is_local(address: IpAddr) -> bool {
    // IPv4 validates a given source, and IPv6 chooses the destination itself as the source if it can.
    let source = if address.is_ipv4() { route(address, address) } else { source_towards(address) };
    source == Some(address)
}

/// The address from which this machine would send to `target`.
pub(crate) fn source_towards(target: IpAddr) -> Option<IpAddr> {
    let any: IpAddr = if target.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    route(any, target)
}

/// Whether this machine has the address `own`, but would send to `target` from another one of that family.
pub(crate) fn would_send_from_another(own: IpAddr, target: IpAddr) -> bool {
    own.is_ipv4() == target.is_ipv4() && is_local(own) && source_towards(target).is_some_and(|source| source != own)
}

/// The source address of the route. Connecting a UDP socket only looks it up, and sends nothing.
fn route(from: IpAddr, to: IpAddr) -> Option<IpAddr> {
    let socket = std::net::UdpSocket::bind((from, 0)).ok()?;
    socket.connect((to, DISCARD_PORT)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// All public and private addresses. Blocks while the kernel is changing an interface.
pub(crate) fn read() -> io::Result<Vec<InterfaceAddress>> {
    let mut result = dump();
    for _ in 0..3 {
        if result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::Interrupted) {
            result = dump();
        }
    }
    result
}

fn dump() -> io::Result<Vec<InterfaceAddress>> {
    let socket = open(0, SocketFlags::empty())?;
    let mut request = [0; HEADER_LEN + ADDRESS_HEADER_LEN];
    request[..4].copy_from_slice(&((HEADER_LEN + ADDRESS_HEADER_LEN) as u32).to_ne_bytes());
    request[4..6].copy_from_slice(&RTM_GETADDR.to_ne_bytes());
    request[6..8].copy_from_slice(&NLM_F_REQUEST_DUMP.to_ne_bytes());
    rustix::net::send(&socket, &request, SendFlags::empty())?;
    let (mut buffer, mut addresses) = (vec![0; BUFFER_LEN], Vec::<InterfaceAddress>::new());
    loop {
        let (length, _) = rustix::net::recv(&socket, &mut buffer[..], RecvFlags::empty())?;
        let mut rest = &buffer[..length];
        while let Some(&[a, b, c, d, e, f, g, h, ..]) = rest.first_chunk::<HEADER_LEN>() {
            let length = u32::from_ne_bytes([a, b, c, d]) as usize;
            let body = rest.get(HEADER_LEN..length).ok_or(io::ErrorKind::InvalidData)?;
            if u16::from_ne_bytes([g, h]) & NLM_F_DUMP_INTR != 0 {
                // The list changed meanwhile, and may lack an address.
                return Err(io::ErrorKind::Interrupted.into());
            }
            match u16::from_ne_bytes([e, f]) {
                NLMSG_DONE => {
                    // The kernel lists the newest IPv6 address first, but the oldest IPv4 address.
                    let (mut ipv4, ipv6): (Vec<_>, Vec<_>) = addresses.into_iter().partition(|it| it.address.is_ipv4());
                    ipv4.extend(ipv6.into_iter().rev());
                    return Ok(ipv4);
                }
                NLMSG_ERROR => {
                    let code = body.first_chunk().map_or(0, |code| i32::from_ne_bytes(*code));
                    return Err(io::Error::from_raw_os_error(code.saturating_neg()));
                }
                RTM_NEWADDR if addresses.len() < MAX_ADDRESSES => {
                    let found = parse(body).filter(|(_, address, _)| Reach::of(*address).is_some());
                    addresses.extend(found.and_then(|(index, address, lifetime)| {
                        let interface = netdevice::index_to_name(&socket, index).ok()?;
                        Some(InterfaceAddress { interface, address, lifetime })
                    }));
                }
                _ => {}
            }
            rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        }
    }
}

/// Reads an `ifaddrmsg` with its attributes: the interface's index, the address and its lifetime.
fn parse(body: &[u8]) -> Option<(u32, IpAddr, Lifetime)> {
    let (&[_, _, flags, _, a, b, c, d], mut attributes) = body.split_first_chunk::<ADDRESS_HEADER_LEN>()?;
    let (mut local, mut address) = (None, None);
    while let Some(&[a, b, c, d]) = attributes.first_chunk::<ATTRIBUTE_HEADER_LEN>() {
        let length = usize::from(u16::from_ne_bytes([a, b]));
        let value = attributes.get(ATTRIBUTE_HEADER_LEN..length)?;
        match u16::from_ne_bytes([c, d]) {
            IFA_LOCAL => local = Some(value),
            IFA_ADDRESS => address = Some(value),
            _ => {}
        }
        attributes = attributes.get(length.next_multiple_of(4)..).unwrap_or_default();
    }
    // On a point-to-point link such as PPPoE, `IFA_ADDRESS` is the other end.
    let bytes = local.or(address)?;
    let address =
        <[u8; 4]>::try_from(bytes).map(IpAddr::from).or(<[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()?;
    let temporary = if address.is_ipv6() { IFA_F_TEMPORARY } else { 0 };
    let lifetime = match flags {
        _ if flags & (temporary | IFA_F_DADFAILED | IFA_F_DEPRECATED | IFA_F_TENTATIVE) != 0 => Lifetime::Transient,
        _ if flags & IFA_F_PERMANENT != 0 => Lifetime::Static,
        _ => Lifetime::Leased,
    };
    Some((u32::from_ne_bytes([a, b, c, d]), address, lifetime))
}

/// The address that a node advertises at its start. For `auto` it is a guess until members have answered: behind a NAT,
/// the address that was `remembered` from the last run is a better one than a private address.
///
/// # Errors
/// If the interfaces cannot be read, or have no such address.
pub(crate) fn first_advertised(
    (source, port): &(AddressSource, u16),
    remembered: Option<IpAddr>,
) -> anyhow::Result<SocketAddr> {
    let addresses = read().map_err(|error| anyhow::anyhow!("{}", unreadable(&error)))?;
    let local = Family::ALL.into_iter().find_map(|family| source.choose(family, &addresses));
    let is_plausible = |address: &IpAddr| {
        source.admits(*address)
            && (addresses.iter().any(|it| it.address == *address) || local.and_then(Reach::of) != Some(Reach::Public))
    };
    let address = remembered.filter(|it| source.interface.is_none() && is_plausible(it)).or(local);
    address.map(|address| SocketAddr::new(address, *port)).ok_or_else(|| match &source.interface {
        Some(name) if !exists(name) => anyhow::anyhow!("node.advertise: {}", missing(name)),
        Some(name) => anyhow::anyhow!("node.advertise: {name} has no {}: see `ip address`", source.needs()),
        None => anyhow::anyhow!("node.advertise: this server has no {}: see `ip address`", source.needs()),
    })
}

/// Explains that there is no such interface.
pub(crate) fn missing(name: &str) -> String {
    format!(
        "this server has no interface {name}: name one from `ip link`, or an IP address; host names are not resolved"
    )
}

/// Explains why the interfaces cannot be read.
pub(crate) fn unreadable(error: &io::Error) -> String {
    format!("cannot read the network interfaces: {error}: a sandbox must allow AF_NETLINK sockets")
}

/// A subscription to changes of addresses. Only `recv` is called, which works on any datagram socket.
#[derive(Debug)]
pub(crate) struct Changes(UdpSocket);

impl Changes {
    pub(crate) fn subscribe() -> io::Result<Self> {
        UdpSocket::from_std(open(RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR, SocketFlags::NONBLOCK)?.into()).map(Self)
    }

    /// Waits until an address may have changed, and discards the notifications: [`read`] has the whole list.
    pub(crate) async fn next(&self) -> io::Result<()> {
        self.0.readable().await?;
        loop {
            match self.0.try_recv(&mut [0]) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                // An overflow only means that notifications were lost.
                Err(error) if error.raw_os_error() != Some(libc::ENOBUFS) => return Err(error),
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(flags: u8, attributes: &[(u16, &[u8])]) -> Vec<u8> {
        let mut body = [[0, 0, flags, 0], 7u32.to_ne_bytes()].concat();
        for (kind, value) in attributes {
            body.extend([(4 + value.len() as u16).to_ne_bytes(), kind.to_ne_bytes()].concat());
            body.extend(*value);
            body.resize(body.len().next_multiple_of(4), 0);
        }
        body
    }

    #[test]
    fn only_this_machines_addresses_are_local() {
        assert!(is_local([127, 0, 0, 1].into()));
        assert!(!is_local([203, 0, 113, 77].into()));
    }

    #[test]
    fn the_local_end_of_a_link_is_read_and_a_secondary_address_is_not_temporary() {
        let attributes: [(u16, &[u8]); 3] =
            [(IFA_ADDRESS, &[192, 0, 2, 1]), (3, b"ppp0\0"), (IFA_LOCAL, &[192, 0, 2, 5])];
        let body = message(IFA_F_TEMPORARY | IFA_F_PERMANENT, &attributes);
        assert_eq!(parse(&body), Some((7, [192, 0, 2, 5].into(), Lifetime::Static)));
        assert_eq!(parse(&body[..body.len() - 1]), None);
    }

    #[test]
    fn flags_decide_the_lifetime_of_an_ipv6_address() {
        let lifetime = |flags| parse(&message(flags, &[(IFA_ADDRESS, &[0x20; 16])])).unwrap().2;
        assert_eq!([lifetime(0), lifetime(IFA_F_PERMANENT)], [Lifetime::Leased, Lifetime::Static]);
        for flag in [IFA_F_TEMPORARY, IFA_F_DADFAILED, IFA_F_DEPRECATED, IFA_F_TENTATIVE] {
            assert_eq!(lifetime(flag | IFA_F_PERMANENT), Lifetime::Transient);
        }
    }
}
