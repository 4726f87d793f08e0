//! The servers of `localstack/compose.yaml`, in containers, for tests that are given none. All tests share them, and
//! `make down` removes them.

use std::fs::File;
use std::sync::OnceLock;
use std::time::Duration;

use sqlx::{Connection as _, PgConnection};
use testcontainers::core::IntoContainerPort as _;
use testcontainers::runners::AsyncRunner as _;
use testcontainers::{ContainerRequest, GenericImage, ImageExt as _, ReuseDirective, TestcontainersError};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use yaml_rust2::YamlLoader;

/// Longer than any of them takes until it answers.
pub const START: Duration = Duration::from_mins(2);

/// A service of `localstack/compose.yaml`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// The newest version.
    Postgres,
    /// The oldest supported version.
    Postgres15,
    /// SQS and SNS.
    LocalStack,
}

impl Service {
    const fn name(self) -> &'static str {
        match self {
            Self::Postgres => "postgres",
            Self::Postgres15 => "postgres15",
            Self::LocalStack => "localstack",
        }
    }

    const fn port(self) -> u16 {
        if matches!(self, Self::LocalStack) { 4566 } else { 5432 }
    }

    /// Where it is, if this port of 127.0.0.1 leads there.
    pub fn url(self, port: u16) -> String {
        match self {
            Self::LocalStack => format!("http://127.0.0.1:{port}"),
            Self::Postgres | Self::Postgres15 => format!("postgres://outbox:outbox@127.0.0.1:{port}/outbox"),
        }
    }

    /// A container of it, at this port of 127.0.0.1; 0: at any.
    pub fn at(self, port: u16) -> ContainerRequest<GenericImage> {
        let compose = std::fs::read_to_string("localstack/compose.yaml").unwrap();
        let compose = YamlLoader::load_from_str(&compose).unwrap();
        let service = &compose[0]["services"][self.name()];
        // ${VARIABLE:-IMAGE}
        let image = service["image"].as_str().unwrap().trim_matches(['$', '{', '}']);
        let (variable, default) = image.split_once(":-").unwrap();
        let image = std::env::var(variable).unwrap_or_else(|_| default.to_owned());
        let (name, tag) = image.rsplit_once(':').unwrap_or((&image, "latest"));
        let request = GenericImage::new(name, tag)
            .with_cmd(service["command"].as_vec().into_iter().flatten().map(|word| word.as_str().unwrap()))
            .with_mapped_port(port, self.port().tcp())
            .with_shm_size(1 << 30)
            .with_host_config_modifier(|config| {
                let ports = config.port_bindings.iter_mut().flatten();
                for binding in ports.flat_map(|(_, bindings)| bindings).flatten() {
                    binding.host_ip = Some("127.0.0.1".into());
                }
            });
        let environment = service["environment"].as_hash().unwrap().iter();
        environment.fold(request, |request, (name, value)| {
            request.with_env_var(name.as_str().unwrap(), value.as_str().unwrap())
        })
    }

    /// Whether it takes requests. Docker takes connections before it does.
    pub async fn answers(self, port: u16) -> bool {
        if self != Self::LocalStack {
            return PgConnection::connect(&self.url(port)).await.is_ok();
        }
        let Ok(mut stream) = TcpStream::connect(("127.0.0.1", port)).await else { return false };
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await.is_ok() && stream.read_u8().await.is_ok()
    }

    /// The URL in this variable, or else that of the container that all tests share.
    pub fn url_or_shared(self, variable: &str) -> String {
        static SHARED: [OnceLock<Result<String, String>>; 3] = [const { OnceLock::new() }; 3];
        if let Ok(url) = std::env::var(variable) {
            return url;
        }
        // a test's own runtime must not be waited in: a thread with a runtime of its own
        let share = move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(self.share()).map_err(|error| error.to_string())
        };
        match SHARED[self as usize].get_or_init(|| std::thread::spawn(share).join().unwrap()) {
            Ok(url) => url.clone(),
            Err(error) => {
                panic!(
                    "{variable} is not set, and Docker has no container for it ({error}): run `make up`, or start Docker"
                )
            }
        }
    }

    async fn share(self) -> Result<String, TestcontainersError> {
        // test programs may run side by side: one starts it, the others find it
        let compose = File::open("localstack/compose.yaml")?;
        compose.lock()?;
        let checkout = std::env::current_dir()?.canonicalize()?;
        let (request, reuse) = (self.at(0), ReuseDirective::Always);
        let image = request.descriptor();
        let request = request.with_label("ordered-outbox.checkout", checkout.to_string_lossy());
        let container = request.with_label("ordered-outbox.image", image).with_reuse(reuse).start().await?;
        let port = container.get_host_port_ipv4(self.port()).await?;
        let answer = async {
            while !self.answers(port).await {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        let answered = tokio::time::timeout(START, answer).await;
        answered.map_err(|_| TestcontainersError::other("it does not answer"))?;
        Ok(self.url(port))
    }
}
