"""Finishes and encodes stylized frames in chunks, and joins the chunks."""
