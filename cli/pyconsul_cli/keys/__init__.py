"""What the commands for whole folders of keys share: reading folders and files, and writing in transactions."""
