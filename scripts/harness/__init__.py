"""What the scripts share. README.md in the folder above has an overview."""
