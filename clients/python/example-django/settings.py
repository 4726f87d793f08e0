import os
from urllib.parse import urlsplit

url = urlsplit(os.environ["DATABASE_URL"])
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": url.hostname,
        "PORT": url.port,
        "USER": url.username,
        "PASSWORD": url.password,
        "NAME": url.path[1:],
        "ATOMIC_REQUESTS": True,
    }
}
INSTALLED_APPS = ["ordered_outbox", "shop"]
ROOT_URLCONF = "shop.views"
ALLOWED_HOSTS = ["127.0.0.1"]
SECRET_KEY = "for this example only"
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
