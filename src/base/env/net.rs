//! The network interface: listeners, which bind and listen in separate steps, and byte streams.
//!
//! Methods return the operating system's error unless they document otherwise. The simulated
//! implementation is in `net_sim.rs`.

use std::io::{self, IoSlice};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use rustix::fd::{AsFd, BorrowedFd};
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use super::net_sim::{SimBoundSocket, SimListener, SimNet};
use super::platform::{self, IS_PORTABLE};
use super::{FileSlice, Tasks, TlsStream, os};

/// The real network or a simulated one.
#[derive(Clone)]
pub enum Net {
    Real {
        /// The length of each listener's accept queue (`socket.listen.backlog.size`).
        backlog: u32,
    },
    /// In-memory streams ([`Stream::pair`]) between the nodes and clients that share the network.
    Sim(SimNet),
}

impl Default for Net {
    fn default() -> Self {
        Self::Real { backlog: 0 }
    }
}

/// A socket that is bound but not listening yet: its port is known, but connections are refused.
pub enum BoundSocket {
    Real { socket: Socket, backlog: u32 },
    Sim(SimBoundSocket),
}

impl Net {
    /// Binds `address`. Port 0 picks a free port, and `[::]` covers IPv4 as well as IPv6.
    pub fn bind(&self, address: SocketAddr) -> io::Result<BoundSocket> {
        let backlog = match self {
            Self::Real { backlog } => *backlog,
            Self::Sim(sim) => return sim.bind(address).map(BoundSocket::Sim),
        };
        if IS_PORTABLE && has_local_listener(address) {
            return Err(io::Error::new(io::ErrorKind::AddrInUse, "Address already in use"));
        }
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
        os::allow_rebinding(&socket)?;
        // Accepted connections inherit keepalive, which detects a dead peer even if idle
        // connections never time out.
        socket.set_keepalive(true)?;
        if address.is_ipv6() && address.ip().is_unspecified() {
            socket.set_only_v6(false)?;
        }
        socket.bind(&address.into())?;
        socket.set_nonblocking(true)?;
        Ok(BoundSocket::Real { socket, backlog })
    }

    pub(super) async fn connect_to(&self, address: SocketAddr) -> io::Result<Stream> {
        if let Self::Sim(sim) = self {
            return sim.connect(address).await;
        }
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        os::hasten_refusal(&SockRef::from(&socket), address);
        let stream = socket.connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Stream::Tcp(stream))
    }

    /// Resolves `host` on the blocking pool of `tasks`, which always has a thread. tokio would
    /// take the current runtime's, and panic if that has none and cannot start one.
    pub(super) async fn look_up(&self, tasks: &Tasks, host: String) -> io::Result<Vec<SocketAddr>> {
        if let Self::Sim(sim) = self {
            return sim.look_up(&host).await;
        }
        let net = self.clone();
        tasks.spawn_blocking(move || net.resolve(&host, 0)).await.map_err(io::Error::other)?
    }

    /// Connects with a dialer of its own, on the current runtime.
    #[cfg(any(test, feature = "testing"))]
    pub async fn connect(&self, address: &str) -> io::Result<Stream> {
        super::Dialer::new(&super::Env::real(self.clone(), Tasks::current())).connect(address).await
    }

    /// Resolves `host` with the system's blocking resolver.
    pub fn resolve(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        match self {
            Self::Real { .. } => (host, port).to_socket_addrs().map(Iterator::collect),
            Self::Sim(_) => Ok(vec![SimNet::address(host, port)]),
        }
    }

    /// The host name of this machine.
    pub fn host_name(&self) -> String {
        match self {
            Self::Real { .. } => os::host_name(),
            Self::Sim(_) => "simulated".to_owned(),
        }
    }
}

/// Whether a program of this machine accepts connections at `address`.
///
/// macOS and Windows let `127.0.0.1` bind beside another program's wildcard, and the other way round.
/// A node would then silently take the clients of a Kafka in Docker, or lose its own.
fn has_local_listener(address: SocketAddr) -> bool {
    /// On macOS, a socket that is bound but does not listen leaves the attempt unanswered.
    const TIMEOUT: Duration = Duration::from_millis(100);
    let accepts = |ip: IpAddr| {
        let peer = SocketAddr::new(ip, address.port());
        let socket = Socket::new(Domain::for_address(peer), Type::STREAM, None).ok()?;
        os::hasten_refusal(&socket, peer);
        socket.connect_timeout(&peer.into(), TIMEOUT).ok()?;
        // The system may have given this very port to the socket, which has then reached itself.
        Some(socket.local_addr().ok()?.as_socket() != Some(peer))
    };
    let loopbacks = match address.ip() {
        _ if address.port() == 0 => vec![],
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => vec![Ipv4Addr::LOCALHOST.into()],
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => {
            vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]
        }
        ip => Vec::from_iter(ip.is_loopback().then_some(ip)),
    };
    loopbacks.into_iter().any(|ip| accepts(ip) == Some(true))
}

impl BoundSocket {
    /// Lets connections wait for [`Self::listen`] instead of being turned away.
    pub fn queue_connections(&self) -> io::Result<()> {
        /// Enough for the nodes of a local cluster, and the most that macOS grants.
        const BACKLOG: i32 = 128;
        let Self::Real { socket, .. } = self else { return Ok(()) };
        socket.listen(BACKLOG)
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        let socket = match self {
            Self::Real { socket, .. } => socket,
            Self::Sim(bound) => return Ok(bound.address()),
        };
        socket.local_addr()?.as_socket().ok_or_else(|| io::Error::other("not an IP address"))
    }

    /// Starts accepting connections.
    ///
    /// # Errors
    /// `AddrInUse` if another socket started listening on the port first.
    pub fn listen(self) -> io::Result<Listener> {
        match self {
            Self::Real { socket, backlog } => {
                socket.listen(backlog.min(i32::MAX as u32) as i32)?;
                TcpListener::from_std(socket.into()).map(Listener::Tcp)
            }
            Self::Sim(bound) => Ok(Listener::Sim(bound.listen())),
        }
    }
}

/// A listening socket.
pub enum Listener {
    Tcp(TcpListener),
    Sim(SimListener),
}

impl Listener {
    /// Accepts a connection, sets `TCP_NODELAY`, and returns it with the peer's address.
    ///
    /// # Errors
    /// Errors such as `EMFILE` are transient; the caller should back off and retry.
    pub async fn accept(&self) -> io::Result<(Stream, SocketAddr)> {
        let listener = match self {
            Self::Tcp(listener) => listener,
            Self::Sim(listener) => return listener.accept().await,
        };
        let (stream, peer) = listener.accept().await?;
        // A dual-stack socket reports an IPv4 peer as `::ffff:a.b.c.d`.
        Ok((Stream::accepted(stream), SocketAddr::new(peer.ip().to_canonical(), peer.port())))
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Tcp(listener) => listener.local_addr(),
            Self::Sim(listener) => Ok(listener.address()),
        }
    }
}

/// The byte stream of a connection.
pub enum Stream {
    Tcp(TcpStream),
    Simulated(Box<dyn SimStream>),
    /// Either of the others, encrypted. What is written to it must be flushed.
    Tls(Box<TlsStream>),
}

/// An in-memory byte stream.
pub trait SimStream: AsyncRead + AsyncWrite + Unpin + Send + Sync {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + Sync> SimStream for S {}

impl Stream {
    fn accepted(stream: TcpStream) -> Self {
        // macOS refuses this once the peer has reset the connection. The first read reports that,
        // whereas an error of `accept` would make all other clients wait.
        let _ = stream.set_nodelay(true);
        Self::Tcp(stream)
    }

    /// Creates both ends of an in-memory connection that buffers `buffer_bytes` in each direction.
    pub fn pair(buffer_bytes: usize) -> (Self, Self) {
        let (a, b) = tokio::io::duplex(buffer_bytes);
        (Self::Simulated(Box::new(a)), Self::Simulated(Box::new(b)))
    }

    /// Encrypts the stream from now on. `session` has completed its handshake on it.
    pub fn start_tls(&mut self, session: rustls::Connection) {
        let transport = std::mem::replace(self, Self::Simulated(Box::new(tokio::io::empty())));
        *self = Self::Tls(Box::new(TlsStream::new(transport, session)));
    }

    pub(super) fn socket(&self) -> Option<&TcpStream> {
        match self {
            Self::Tcp(stream) => Some(stream),
            Self::Simulated(_) => None,
            Self::Tls(stream) => stream.transport().socket(),
        }
    }

    /// The local address that the peer connected to. A simulated stream has none.
    pub fn local_ip(&self) -> Option<IpAddr> {
        Some(self.socket()?.local_addr().ok()?.ip().to_canonical())
    }

    /// Like `poll_write_vectored`, but sets `MSG_MORE`: more data follows, so the kernel may delay
    /// sending.
    pub fn poll_write_more(
        &mut self,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Self::Tcp(stream) = self else { return Pin::new(self).poll_write_vectored(cx, slices) };
        poll_io(stream, cx, |fd| platform::write_more(fd, slices))
    }

    /// Polls for write readiness.
    pub fn poll_writable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket().map_or(Poll::Ready(Ok(())), |socket| socket.poll_write_ready(cx))
    }

    /// Sends up to `count` bytes from the start of `slice` with `sendfile`, and returns the number
    /// sent.
    ///
    /// # Errors
    /// `UnexpectedEof` if the file ends inside the slice.
    pub fn poll_send_file(
        &mut self,
        cx: &mut Context<'_>,
        slice: &FileSlice,
        count: usize,
    ) -> Poll<io::Result<usize>> {
        let mut sent = match (&*self, slice.file.as_fd()) {
            (Self::Tcp(stream), Some(file)) if !IS_PORTABLE => ready!(poll_io(stream, cx, |fd| {
                slice.access(|_| platform::send_file(fd, file, slice.position, count))
            })),
            _ => Err(io::ErrorKind::Unsupported.into()),
        };
        if sent.as_ref().is_err_and(is_refusal_of_sendfile) {
            sent = ready!(self.poll_copy_file(cx, slice, count));
        }
        match sent? {
            0 => Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into())),
            count => Poll::Ready(Ok(count)),
        }
    }

    /// Like [`Stream::poll_send_file`], but copies the bytes through a buffer.
    pub fn poll_copy_file(
        &mut self,
        cx: &mut Context<'_>,
        slice: &FileSlice,
        count: usize,
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_writable(cx))?;
        let bytes = slice.read_prefix(count.min(COPY_CHUNK_BYTES))?;
        Pin::new(self).poll_write(cx, &bytes)
    }

    /// Fixes the size of the send buffer, which the kernel would otherwise grow to megabytes.
    pub fn limit_send_buffer(&self, bytes: usize) {
        if let Some(stream) = self.socket() {
            // If this fails, the socket still works with its default buffer.
            let _ = SockRef::from(stream).set_send_buffer_size(bytes);
        }
    }
}

/// The maximum size of one write when a file is sent without `sendfile`.
const COPY_CHUNK_BYTES: usize = 64 << 10;

/// Some file systems lack `sendfile`, and some sandboxes forbid it.
fn is_refusal_of_sendfile(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
    matches!(error.kind(), InvalidInput | PermissionDenied | Unsupported)
}

/// Runs `io` once the socket is writable, retrying on `WouldBlock` and `Interrupted`.
fn poll_io(
    stream: &TcpStream,
    cx: &mut Context<'_>,
    io: impl Fn(BorrowedFd<'_>) -> io::Result<usize>,
) -> Poll<io::Result<usize>> {
    loop {
        ready!(stream.poll_write_ready(cx))?;
        match stream.try_io(Interest::WRITABLE, || io(stream.as_fd())) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return Poll::Ready(result),
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_read(cx, buf),
            Self::Simulated(stream) => Pin::new(stream).poll_read(cx, buf),
            Self::Tls(stream) => stream.poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_write(cx, buf),
            Self::Simulated(stream) => Pin::new(stream).poll_write(cx, buf),
            Self::Tls(stream) => stream.poll_write(cx, buf),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_write_vectored(cx, bufs),
            Self::Simulated(stream) => Pin::new(stream).poll_write_vectored(cx, bufs),
            Self::Tls(stream) => {
                let first = bufs.iter().find(|buf| !buf.is_empty());
                stream.poll_write(cx, first.map_or(&[][..], |buf| &buf[..]))
            }
        }
    }

    fn is_write_vectored(&self) -> bool {
        matches!(self, Self::Tcp(_))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_flush(cx),
            Self::Simulated(stream) => Pin::new(stream).poll_flush(cx),
            Self::Tls(stream) => stream.poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Simulated(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Tls(stream) => stream.poll_shutdown(cx),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn accepted_connections_have_keepalive_and_nodelay() {
        let net = Net::default();
        let bound = net.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = bound.local_addr().unwrap().to_string();
        let listener = bound.listen().unwrap();
        let (client, accepted) = tokio::join!(net.connect(&address), listener.accept());
        let (Ok(_client), Ok((Stream::Tcp(stream), _))) = (client, accepted) else {
            panic!("not connected")
        };
        assert!(SockRef::from(&stream).keepalive().unwrap() && stream.nodelay().unwrap());
    }

    /// A socket of another kind refuses the option on every Unix.
    #[cfg(unix)]
    #[tokio::test]
    async fn a_connection_is_accepted_although_it_refuses_nodelay() {
        let (socket, _peer) = Socket::pair(Domain::UNIX, Type::STREAM, None).unwrap();
        socket.set_nonblocking(true).unwrap();
        let stream = TcpStream::from_std(socket.into()).unwrap();
        assert!(stream.set_nodelay(true).is_err());
        assert!(Stream::accepted(stream).socket().is_some());
    }

    #[tokio::test]
    async fn a_listener_is_noticed_from_the_wildcard_and_from_loopback() {
        for (theirs, ours) in
            [("0.0.0.0", "127.0.0.1"), ("127.0.0.1", "0.0.0.0"), ("127.0.0.1", "::")]
        {
            let net = Net::Real { backlog: 8 };
            let bound = net.bind(SocketAddr::new(theirs.parse().unwrap(), 0)).unwrap();
            let address =
                SocketAddr::new(ours.parse().unwrap(), bound.local_addr().unwrap().port());
            assert!(!has_local_listener(address), "{theirs} does not listen yet");
            let _listener = bound.listen().unwrap();
            assert!(has_local_listener(address), "{ours} beside {theirs}");
        }
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_file_that_sendfile_refuses_is_copied() {
        use crate::env::{Files, OpenMode};
        let net = Net::default();
        let listener = net.bind("127.0.0.1:0".parse().unwrap()).unwrap().listen().unwrap();
        let mut stream = net.connect_to(listener.local_addr().unwrap()).await.unwrap();
        let file = Files::Real.open("/proc/self/cmdline".as_ref(), OpenMode::Read).unwrap();
        let slice = FileSlice::new(file.into(), 0, 3);
        assert_eq!(
            std::future::poll_fn(|cx| stream.poll_send_file(cx, &slice, 3)).await.unwrap(),
            3
        );
    }

    #[tokio::test]
    async fn a_name_is_looked_up_on_the_blocking_pool_of_the_node() {
        let net = Net::default();
        let listener = net.bind("127.0.0.1:0".parse().unwrap()).unwrap().listen().unwrap();
        let port = listener.local_addr().unwrap().port();
        assert!(net.connect(&format!("localhost:{port}")).await.is_ok());

        // A pool that runs nothing fails the lookup.
        let stopped = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let tasks = {
            let _entered = stopped.enter();
            Tasks::current()
        };
        stopped.shutdown_background();
        assert!(net.look_up(&tasks, "localhost".into()).await.is_err());
    }
}
